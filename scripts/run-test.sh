#!/usr/bin/env bash
# Runs a test binary, for go test -exec. If TEST_TIMES names a file, appends the wall, user and system seconds and the
# directory of the package to it.
#
# Usage: scripts/run-test.sh BINARY [ARGUMENT]...
set -u

unset GOGC # the Makefile sets it for the compiler; tests measure memory

# While any FUSE file system is mounted, zodbrepl does its work in a child process, which tests that trace or kill it
# would miss. So no package sees the mounts of another. Only root mounts any.
if [ "$EUID" = 0 ] && unshare --mount true 2>/dev/null; then
	set -- unshare --mount "$@"
fi

[ -n "${TEST_TIMES:-}" ] || exec "$@"
package=$(realpath --relative-to="${0%/*}/.." .)
TIMEFORMAT="%R %U %S $package"
{ time "$@" 2>&3 3>&-; } 3>&2 2>>"$TEST_TIMES"
