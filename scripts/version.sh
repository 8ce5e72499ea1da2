#!/bin/sh
# Prints the version of the source, with -dirty if a checkout has changes. It writes nothing, so root may run it in
# the checkout of a user.
set -eu
unset CDPATH
cd "$(dirname "$0")/.."

version=$(sed -n 's/^var version = "\(.*\)"$/\1/p' cmd/zodbrepl/version.go)
if [ -e .git ] && [ -n "$(git --no-optional-locks status --porcelain --untracked-files=no 2>/dev/null)" ]; then
	version=$version-dirty
fi
echo "$version"
