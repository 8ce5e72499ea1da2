#!/usr/bin/env bash
# Installs an S3 server for the tests in the user's cache, once for all clones, and prints the path of its program.
#
# Usage: internal/testing/s3test/install.sh versitygw|seaweedfs
set -euo pipefail
PATH=$PATH:/usr/local/go/bin

case ${1:-} in
versitygw) version=1.8.0 program=versitygw ;;
seaweedfs) version=4.18 program=weed ;;
*)
	echo "install.sh: unknown S3 server '${1:-}'; use versitygw or seaweedfs" >&2
	exit 2
	;;
esac
cache=${XDG_CACHE_HOME:-~/.cache}/zodbrepl-tests
installed=$cache/$1-$version

if [ ! -x "$installed" ]; then
	echo "install.sh: installing $1 $version in $cache" >&2
	mkdir -p "$cache"
	# Built aside and renamed into place: several clones may do this at once.
	work=$(mktemp -d "$cache/tmp.XXXXXX")
	trap 'rm -rf "$work"' EXIT
	if [ "$1" = versitygw ]; then
		# With -trimpath, it shares the compiled standard library with the tests.
		GOFLAGS=-trimpath CGO_ENABLED=0 GOBIN=$work/new/bin go install -ldflags '-s -w' \
			"github.com/versity/versitygw/cmd/versitygw@v$version"
	elif command -v micromamba >/dev/null; then
		micromamba create --quiet --yes --prefix "$work/new" --channel conda-forge "seaweedfs=$version" >&2
	else
		echo "install.sh: micromamba is missing; it installs seaweedfs $version from conda-forge" >&2
		exit 1
	fi
	mv -f "$work/new/bin/$program" "$installed"
fi
echo "$installed"
