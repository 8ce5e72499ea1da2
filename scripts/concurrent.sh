#!/usr/bin/env bash
# Lists the tests of concurrency, for make race. make test-all runs all tests under the race detector.
#
# Usage: scripts/concurrent.sh packages     those whose code starts or synchronises goroutines, except the large ones
#        scripts/concurrent.sh tests        for each large one, a line of arguments for go test
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The large packages, each with its tests or test files in which goroutines share data. A missing one is an error.
large='cmd/zodbrepl backup_live_notify bars notifications recover_ask serve signal status storages watch_http zeo
restore/standby blobs exec_internal guard idle journal master observer promote readers takeover
transport/sftp batches channels extend silent spares timeouts
transport bucket early limit ship upload wait
incremental backup_blobs codecs concurrent verify verify_blobs
internal/audit parallel
internal/catalog listing
incremental/codec pieces TestGzipMembers TestGzipToAFullDisk TestZstdToAFullDisk TestAZstdReaderThatIsClosed
incremental/repository named readers
restore/monitor board growth health live preflight
transport/encrypted blobs marker put
transport/ssh alive command
transport/s3 client past read upload
restore blobs recover'

# tests_of PACKAGE NAME: the tests of a file, or those that begin with NAME.
tests_of() {
	case $2 in
	Test*) grep -hoP "^func \\K$2\\w*" "$1"/*_test.go ;;
	*) grep -oP '^func \KTest\w+' "$1/$2_test.go" ;;
	esac
}

case ${1:-} in
packages)
	grep -rlE --include='*.go' --exclude='*_test.go' '^\s*go [a-zA-Z].*\(|"(golang.org/x/)?sync(/\w+)?"$' \
		cmd filestorage incremental internal restore transport | sed 's,/[^/]*$,,' | sort -u |
		grep -vxF "$(cut -d' ' -f1 <<<"$large")" | sed 's,^,./,'
	;;
tests)
	while read -r package files; do
		names=$(for file in $files; do tests_of "$package" "$file" || exit; done)
		echo "./$package -run ^(${names//$'\n'/|})\$|^TestScripts\$/^live"
	done <<<"$large"
	;;
*)
	echo "usage: $0 packages|tests" >&2
	exit 2
	;;
esac
