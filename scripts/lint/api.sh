#!/usr/bin/env bash
# Compares the exported Go API, outside internal/ and scripts/, with that of each release in fixtures/released. Fails
# on an incompatible change. A release's API is read from its commit, so the clone must have that commit.
#
# Usage: scripts/lint/api.sh
set -euo pipefail
shopt -s nullglob

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export CGO_ENABLED=0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

releases=(fixtures/released/*/)
if [ ${#releases[@]} -eq 0 ]; then
	echo 'api: fixtures/released has no release' >&2
	exit 1
fi

go run ./scripts/release/surface/flatapi . "$work/today.api"
status=0
for directory in "${releases[@]}"; do
	release=$(basename "$directory")
	if ! git cat-file -e "$release^{commit}" 2>/dev/null; then
		echo "api: this clone does not have the commit of release $release; run: git fetch --unshallow" >&2
		exit 1
	fi
	mkdir "$work/$release"
	git archive "$release^{commit}" | tar -x -C "$work/$release"
	go run ./scripts/release/surface/flatapi "$work/$release" "$work/$release.api"
	# apidiff exits with 0 whatever it finds.
	changes=$(go tool apidiff -incompatible "$work/$release.api" "$work/today.api")
	if [ -n "$changes" ]; then
		printf 'api: incompatible with release %s:\n%s\n' "$release" "${changes//API:/}" >&2
		status=1
	fi
done
exit "$status"
