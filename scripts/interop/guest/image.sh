#!/usr/bin/env bash
# Builds the kernel and the disk of the guests in the user's cache, once for all clones, and prints their directory.
# The packages are those of this host's Debian release, from its sources.
#
# Usage: scripts/interop/guest/image.sh        (as root)
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
cache=${XDG_CACHE_HOME:-~/.cache}/zodbrepl-tests
image=$cache/guest-$release-$(cat scripts/interop/guest/image.sh scripts/requirements.txt | sha256sum | cut -c-12)

build() {
	echo "image.sh: building $image"
	scripts/debian.sh mmdebstrap mkfs.ext4:e2fsprogs
	scripts/venv.sh .venv
	mkdir -p "$cache"
	work=$(mktemp -d "$cache/tmp.XXXXXX")
	trap 'rm -rf --one-file-system "$work"' EXIT
	local root=$work/root python
	apt-get update -qq
	apt-config dump Acquire >"$work/apt.conf"
	# shellcheck disable=SC2016 # apt expands them
	apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) main' 'Origin: Debian' | sort -u |
		mmdebstrap --quiet --variant=essential --aptopt="$work/apt.conf" --dpkgopt=force-unsafe-io \
			--include=user-mode-linux,kmod,systemd,dbus,polkitd,iproute2,python3,nfs-kernel-server,samba,cifs-utils \
			"$release" "$root" -
	python=$(chroot "$root" python3 -c 'import sys; print("%d.%d" % sys.version_info[:2])')
	.venv/bin/python -m pip install --quiet --disable-pip-version-check --constraint scripts/requirements.txt ZEO \
		--only-binary :all: --python-version "$python" --target "$root/usr/local/lib/python$python/dist-packages"
	ln -sT uml/modules "$root/usr/lib/modules"
	# A test starts the servers that it needs.
	rm -rf "$root"/etc/systemd/system/{multi-user,timers,getty}.target.wants "$root"/etc/{hostname,resolv.conf}
	mkdir "$root/host" "$work/new"
	printf '#!/bin/sh\nmount -t hostfs none /host && exec sh /host/init.sh\n' | install /dev/stdin "$root/init"
	mv "$root/usr/bin/linux.uml" "$work/new/kernel"
	mkfs.ext4 -q -E lazy_itable_init=0 -d "$root" "$work/new/disk" 3G
	mv -T "$work/new" "$image" || [ -d "$image" ] # another clone may have been faster
}

[ -d "$image" ] || build >&2
echo "$image"
