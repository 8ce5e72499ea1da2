#!/usr/bin/env bash
# Lists the packages of the product whose own code starts goroutines or synchronises them, for make race.
#
# Usage: scripts/concurrent.sh
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
grep -rlE --include='*.go' --exclude='*_test.go' '^\s*go [a-zA-Z].*\(|"(golang.org/x/)?sync(/\w+)?"$' \
	cmd filestorage incremental internal restore transport | sed 's,/[^/]*$,,; s,^,./,' | sort -u
