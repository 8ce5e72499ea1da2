#!/usr/bin/env bash
# Compares the exported Go API, outside internal/ and scripts/, with that of each release in fixtures/released. Fails
# on an incompatible change. A release's API is in its api.export, in Go's export format. Should a later apidiff not
# read that file, write it anew with flatapi from a checkout of the release.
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
	# apidiff exits with 0 whatever it finds.
	changes=$(go tool apidiff -incompatible "${directory}api.export" "$work/today.api")
	if [ -n "$changes" ]; then
		printf 'api: incompatible with release %s:\n%s\n' "$release" "${changes//API:/}" >&2
		status=1
	fi
done
exit "$status"
