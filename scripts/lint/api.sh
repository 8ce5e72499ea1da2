#!/usr/bin/env bash
# Compares the exported Go API, outside internal/ and scripts/, with that of each release in fixtures/released. Fails
# on an incompatible change. A release's API is in its api.export, in Go's export format. Should a later apidiff not
# read that file, write it anew with flatapi from a checkout of the release.
#
# The second release changed the API of the first one, and both cannot hold. Those changes are in the first one's
# api.superseded. Any other change fails, and so does a line of that file that is not a change any more.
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
	changes=${changes//API:/}
	if [ -e "${directory}api.superseded" ]; then
		# Without the types of a change, whose names follow the packages.
		changes=$(sed -E 's/^- //; s/: changed from .*/: changed/' <<<"$changes" | LC_ALL=C sort |
			diff "${directory}api.superseded" - | sed -n 's/^> /- /p; s/^< /- no longer superseded: /p') ||
			[ -n "$changes" ]
	fi
	if [ -n "$changes" ]; then
		printf 'api: incompatible with release %s:\n%s\n' "$release" "$changes" >&2
		status=1
	fi
done
exit "$status"
