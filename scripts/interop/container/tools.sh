#!/usr/bin/env bash
# Installs the tools of the tests of containers: Debian's, and conda-forge's Compose and Kubernetes in bin/validators.
#
# Usage: scripts/interop/container/tools.sh
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
dir=$root/bin/validators
packages=(docker-compose=5.5.1 etcd=3.4.16 kubernetes-client=1.34.3 kubernetes-server=1.34.3)

"$root/scripts/debian.sh" runc skopeo umoci curl openssl ip:iproute2
[ "$(cat "$dir/.stamp" 2>/dev/null)" != "${packages[*]}" ] || exit 0
if ! command -v micromamba >/dev/null; then
	echo "tools.sh: micromamba is missing; it installs ${packages[*]} from conda-forge" >&2
	exit 1
fi
rm -rf "$dir"
micromamba create --quiet --yes --prefix "$dir" --channel conda-forge "${packages[@]}"
echo "${packages[*]}" >"$dir/.stamp"
