#!/usr/bin/env bash
# Installs the packages of requirements-NAME.txt into .addons/NAME, for the Python of .venvplone. They are no part of
# that environment: a test adds the directory to PYTHONPATH, and removes an add-on by leaving it out. A complete
# directory has a stamp, so that a second run costs nothing.
#
# Usage: scripts/addon.sh NAME...
set -euo pipefail

scripts=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(dirname "$scripts")

for name; do
	dir=$root/.addons/$name
	requirements=$scripts/requirements-$name.txt
	want=$(sha256sum <"$requirements" | cut -d' ' -f1)
	[ "$(cat "$dir/.stamp" 2>/dev/null)" != "$want" ] || continue

	rm -rf "$dir"
	"$root/.venvplone/bin/python" -m pip --disable-pip-version-check --quiet install --no-deps --target "$dir" \
		--requirement "$requirements"
	echo "$want" >"$dir/.stamp"
done
