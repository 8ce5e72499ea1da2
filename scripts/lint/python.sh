#!/usr/bin/env bash
# Runs ruff on the Python files of a checkout, and mypy on those that are not tests. Files in python-exempt.txt are
# left out. A test is test_*.py, *_test.py, conftest.py, or any file below scripts/interop.
#
# Usage: scripts/lint/python.sh [CHECKOUT]        (this one by default)
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
tools=$here/../../.tools/bin
"$here/../venv.sh" .tools
cd "${1:-$here/../..}"

names=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard)
status=0
while IFS= read -r file; do
	[ -f "$file" ] || continue
	if [[ $file != *.py ]]; then # a script may have any name
		IFS= read -rn 100 first <"$file" || true
		[[ $first == '#!'*python* ]] || continue
	fi
	grep -qxF -- "$file" "$here/python-exempt.txt" && continue
	"$tools/ruff" check --quiet --no-cache --config "$here/ruff.toml" -- "$file" || status=1
	case /$file in
	*/test_*.py | *_test.py | */conftest.py | /scripts/interop/*) ;;
	# One at a time, since scripts in different directories may have the same name.
	*) "$tools/mypy" --config-file "$here/mypy.ini" --cache-dir "$tools/../mypy-cache" -- "$file" || status=1 ;;
	esac
done <<<"$names"
exit $status
