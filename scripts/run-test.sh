#!/usr/bin/env bash
# Runs a test binary, for go test -exec. If TEST_TIMES names a file, appends the wall, user and system seconds and the
# directory of the package to it.
#
# Usage: scripts/run-test.sh BINARY [ARGUMENT]...
set -u

package=$(realpath --relative-to="${0%/*}/.." .)

# The Makefile raises GOGC. These packages measure memory with its garbage, or start zodbrepl, which would obey it.
case $package in
cmd/* | scripts/* | incremental/codec) unset GOGC ;;
esac
# A test binary samples its allocations, whether a profile is wanted or not.
[[ $* == *-test.memprofile* ]] || export GODEBUG=memprofilerate=0${GODEBUG:+,$GODEBUG}

# While any FUSE file system is mounted, zodbrepl does its work in a child process, which tests that trace or kill it
# would miss. So no package sees the mounts of another. Only root mounts any.
if [ "$EUID" = 0 ] && unshare --mount true 2>/dev/null; then
	set -- unshare --mount "$@"
fi

[ -n "${TEST_TIMES:-}" ] || exec "$@"
TIMEFORMAT="%R %U %S $package"
{ time "$@" 2>&3 3>&-; } 3>&2 2>>"$TEST_TIMES"
