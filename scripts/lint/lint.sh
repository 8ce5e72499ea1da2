#!/usr/bin/env bash
# Runs every check of the source that is no test. Fails if one of them fails.
#
# Usage: scripts/lint/lint.sh        (or: make lint)
set -uo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
export CGO_ENABLED=0 GOFLAGS="-trimpath -buildvcs=false ${GOFLAGS:-}"
failed=()

# check NAME COMMAND...: runs the command; output is shown only when it fails.
check() {
	local name=$1 began=$SECONDS out
	shift
	if out=$("$@" 2>&1); then
		printf 'ok    %s (%d s)\n' "$name" $((SECONDS - began))
	else
		printf 'FAIL  %s\n%s\n' "$name" "$out"
		failed+=("$name")
	fi
}

# silent COMMAND...: fails if the command fails or prints anything.
silent() {
	local out
	out=$("$@" 2>&1) && [ -z "$out" ] && return
	printf '%s\n' "$out"
	return 1
}

sources() { git ls-files --cached --others --exclude-standard -z -- "$@"; }
go_files() { sources '*.go' | xargs -0r gofmt -l -s; }
# A script is a file with a shebang line, whatever its name.
shells() { sources .ci scripts '*.sh' | sort -zu | xargs -0r grep -lZE '^#!.*\b(ba)?sh\b'; }
shell_scripts() { scripts/debian.sh shellcheck && shells | xargs -0r shellcheck; }
# Finds programs that were built in the checkout and added by accident.
programs() { sources . | LC_ALL=C xargs -0r grep -slam1 $'^\x7fELF'; }
# nothing COMMAND...: fails if the command prints anything, whatever its exit code.
nothing() { [ -z "$("$@" | tee /dev/stderr)" ]; }

# The tests need Linux, so only the product is vetted: the packages with files for other systems.
vet_darwin() {
	local package
	for package in cmd/zodbrepl cmd/zodbrepl/internal/* internal/sys/kernel; do
		go list -f '{{range .GoFiles}}{{$.Dir}}/{{.}} {{end}}' "./$package" | xargs go vet || return
	done
}

build() { go build -tags urfave_cli_no_docs -ldflags '-s -w' -o /dev/null ./cmd/zodbrepl; }

# on_linux ARCHITECTURE COMMAND...: with the options of make dist, whose tests then find the packages compiled.
on_linux() { GOOS=linux GOARCH=$1 "${@:2}"; }
# on_darwin COMMAND...: everything is compiled anew there, and nothing is run, so optimisation is a waste of time.
on_darwin() { GOOS=darwin GOARCH=arm64 GOFLAGS="$GOFLAGS '-gcflags=all=-N -l -dwarf=false'" "$@"; }

check 'builds without C' build
if [ -n "${FULL:-}" ]; then
	check 'builds without C for linux/amd64' on_linux amd64 build
	check 'builds without C for linux/arm64' on_linux arm64 build
	check 'builds without C for darwin/arm64' on_darwin build
	check 'go vet for darwin/arm64' on_darwin vet_darwin
fi
check 'gofmt -s' silent go_files
check 'no built programs' nothing programs
check 'go vet' go vet -tags interop ./... # the tag only adds files
check staticcheck go tool staticcheck -tags interop ./...
check 'go mod tidy' go mod tidy -diff
check 'go mod verify' go mod verify
check 'the rules of scripts/lint' go test -vet=off -tags interop -count=1 ./scripts/lint
check shellcheck shell_scripts
check 'ruff and mypy' scripts/lint/python.sh

if [ ${#failed[@]} -gt 0 ]; then
	printf 'lint: failed: %s\n' "$(printf '%s, ' "${failed[@]}" | sed 's/, $//')" >&2
	exit 1
fi
