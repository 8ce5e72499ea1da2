#!/usr/bin/env bash
# Prints the directory of the real Plone site that feeds the tests and the benchmarks. It builds the site first, unless
# the user's cache has it. build.py describes the files, which nobody may change: copy them.
#
# Usage: scripts/plonesite/site.sh
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cache=${XDG_CACHE_HOME:-~/.cache}/zodbrepl-tests
version=$(cat "$here"/{build,client,editors}.py "$here/../requirements-plone.txt" | sha256sum | cut -c1-16)
site=$cache/plone-$version

"$here/../venv.sh" .venvplone
mkdir -p "$cache"
exec 9>"$cache/plone.lock"
flock 9 # a second run waits, and then finds the site

# A directory that has its name is complete. The next run removes an unfinished one, and those of other versions.
if [ ! -d "$site" ]; then
	echo "site.sh: building a Plone site in $site (this takes a few minutes)" >&2
	rm -rf "$cache"/plone-*
	PYTHONDONTWRITEBYTECODE=1 "$here/../../.venvplone/bin/python" "$here/build.py" "$site.new" >&2 9>&-
	mv "$site.new" "$site"
fi
echo "$site"
