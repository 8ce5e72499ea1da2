#!/usr/bin/env bash
# Adds a release to the guard: fixtures/released/<commit> gets data that the commit's binary wrote, its interface and
# its version. Commit the directory, and never make it again. The interface of the release before it is removed, and
# the list of intended breaks is emptied.
#
# Usage: scripts/release/add.sh COMMIT        (or: make release-guard RELEASE=COMMIT)
set -euo pipefail
shopt -s nullglob

fail() {
	echo "add.sh: $1" >&2
	exit "${2:-1}"
}

[[ $# -eq 1 && -n $1 ]] || fail 'usage: scripts/release/add.sh COMMIT' 2
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export CGO_ENABLED=0 GOFLAGS="-trimpath ${GOFLAGS:-}"

commit=$(git rev-parse --quiet --verify --end-of-options "$1^{commit}") || fail "$1 is not a commit of this clone"
# The length of an abbreviation grows with the repository, so an existing release may have a shorter one.
for directory in fixtures/released/*/; do
	[[ $commit != "$(basename "$directory")"* ]] || fail "${directory%/} exists; a release is never recorded again"
done
release=$(git rev-parse --short=7 "$commit")
target=fixtures/released/$release

work=$(mktemp -d)
partial=
trap 'rm -rf "$work" ${partial:+"$partial"}' EXIT
mkdir "$work/tree"
git archive "$commit" | tar -x -C "$work/tree"
version=$("$work/tree/scripts/version.sh")
go build -C "$work/tree" -buildvcs=false -tags urfave_cli_no_docs \
	-ldflags "-s -w -X main.version=$version -X main.commit=$commit" -o "$work/zodbrepl" ./cmd/zodbrepl

go run ./scripts/release/sample "$work/zodbrepl" "$work/$release"
go run ./scripts/release/surface "$work/tree" "$work/zodbrepl" >"$work/$release/interface.txt"
echo "$version" >"$work/$release/version"

# The temporary directory may be on another file system, and only a rename is atomic.
mkdir -p fixtures/released
partial=$(mktemp -d fixtures/.release.XXXXXX)
cp -R "$work/$release" "$partial"
earlier=(fixtures/released/*/interface.txt)
mv "$partial/$release" fixtures/released/
rm -f "${earlier[@]}"
sed -i '/^$/,$d' scripts/release/breaks.txt # its explanation ends at the first empty line
echo "added $target; next: commit all changes, and raise the version in cmd/zodbrepl/version.go above $version"
