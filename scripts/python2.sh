#!/usr/bin/env bash
# Makes .venv27/bin/python, a Python 2.7 with ZEO 5 (requirements-2.7.txt), for the test of old ZEO clients, and
# .venv27/bin/python-zeo51, the same with ZEO 5.1, whose pickles have an older protocol.
#
# Debian no longer has Python 2. PYTHON2 names an interpreter with pip; without it, micromamba installs the one of
# conda-forge. A complete environment has a stamp, so that a second run costs nothing.
#
# Usage: scripts/python2.sh
set -euo pipefail

scripts=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
dir=$(dirname "$scripts")/.venv27
requirements=$scripts/requirements-2.7.txt
older=(ZEO==5.1.2 ZODB==5.3.0)
want=$(sha256sum <"$requirements" | cut -d' ' -f1)-${older[*]}-${PYTHON2:-conda-forge}-$dir
[ "$(cat "$dir/.stamp" 2>/dev/null)" != "$want" ] || exit 0

if [ -z "${PYTHON2:-}" ] && ! command -v micromamba >/dev/null; then
	echo "python2.sh: Python 2.7 is missing; install micromamba, or name an interpreter in PYTHON2" >&2
	exit 1
fi
echo "python2.sh: making .venv27 (this takes a few minutes)" >&2
"$scripts/debian.sh" gcc:build-essential # not all packages have wheels
rm -rf "$dir"
mkdir -p "$dir/bin"
python=${PYTHON2:-$dir/conda/bin/python}
if [ -z "${PYTHON2:-}" ]; then
	micromamba create --quiet --yes --prefix "$dir/conda" --channel conda-forge python=2.7 pip
fi

# Python 2 has no module venv, but it has a directory for the packages of one user.
printf '#!/usr/bin/env bash\nPYTHONUSERBASE=%q exec %q "$@"\n' "$dir" "$python" >"$dir/bin/python"
chmod +x "$dir/bin/python"
install=("$dir/bin/python" -m pip --disable-pip-version-check --quiet install)
"${install[@]}" --user --no-warn-script-location --requirement "$requirements"
"${install[@]}" --target "$dir/zeo51" --no-deps "${older[@]}"
printf '#!/usr/bin/env bash\nPYTHONPATH=%q exec %q "$@"\n' "$dir/zeo51" "$dir/bin/python" >"$dir/bin/python-zeo51"
chmod +x "$dir/bin/python-zeo51"
"$dir/bin/python" -c 'import ZEO.ClientStorage, ZopeUndo.Prefix'
echo "$want" >"$dir/.stamp"
