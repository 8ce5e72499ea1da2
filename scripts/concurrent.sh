#!/usr/bin/env bash
# Lists the tests of concurrency, for make race. make test-all runs all tests under the race detector.
#
# Usage: scripts/concurrent.sh packages     those whose code starts or synchronises goroutines, except the large ones
#        scripts/concurrent.sh tests        for each large one, a line of arguments for go test
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The large packages, each with its tests or test files in which goroutines share data. A missing one is an error.
# A line that begins with a tab continues the one before.
large='cmd/zodbrepl backup_live_notify bars notifications serve signal status watch_http zeo
	TestSeveralDatabasesAtTheSameTime TestTheServiceTakesUpAChanged
transport/live ahead_internal blobs live many segments sender_internal sweeper_internal trouble TestCommitsArriveWhile
	share
restore/standby exec_internal observer readers TestARunningWatch TestAStandbyHasTheBlobs TestAnIdleWatch TestCatchingUp
	TestAJournalBringsCommits TestAFrameMayHaveAHole TestOfTwoStandbysOne TestTwoPromotions TestAnOfferIsTaken
transport/sftp allowance batches channels read_channels extend silent spares timeouts
transport early limit wait TestASteadyShipmentToABucket TestBlobsAreShipped TestATargetThatHangs TestTwoShips
	TestShipEndsWithItsContext TestManyTargets TestADamagedIncrementIsNotShipped
incremental codecs concurrent verify verify_blobs TestABackupHasTheBlobs TestAMissingBlob TestAPackDuringABackupWith
incremental/copies/audit parallel
incremental/catalog listing
restore/browse names_uid TestLongWalks
restore/browse/graph map
restore/browse/period TestOnlyTheItemsNear TestAChangeOfAnyPart
filestorage/sweep sweep
incremental/codec pieces TestGzipMembers TestGzipToAFullDisk TestZstdToAFullDisk TestAZstdReaderThatIsClosed
incremental/repository named readers
restore/monitor board health live preflight
transport/encrypted blobs marker put
transport/ssh alive command
transport/s3 client past ranges read uplink upload
restore TestTheBlobsOfAMoment TestEveryMomentOverChains TestADamagedIncrementNames TestStandardOutputIsTheFile'
large=${large//$'\n\t'/ }

# tests_of PACKAGE NAME: the tests of a file, or those that begin with NAME.
tests_of() {
	case $2 in
	Test*) grep -hoP "^func \\K$2\\w*" "$1"/*_test.go ;;
	*) grep -oP '^func \KTest\w+' "$1/$2_test.go" ;;
	esac
}

case ${1:-} in
packages)
	# The test servers run under the race detector in the tests that use them.
	grep -rlE --include='*.go' --exclude='*_test.go' --exclude-dir=testing \
		'^\s*go [a-zA-Z].*\(|"(golang.org/x/)?sync(/\w+)?"$' \
		cmd filestorage incremental internal restore transport | sed 's,/[^/]*$,,' | sort -u |
		grep -vxF "$(cut -d' ' -f1 <<<"$large")" | while read -r package; do
		# A value that is only computed on first use is no reason.
		if grep -qP --exclude='*_test.go' '^\s*go \w|\b(sync\.(?!OnceValue)|(atomic|errgroup|semaphore)\.)|\.Ahead\(' \
			"$package"/*.go; then
			echo "./$package"
		fi
	done
	;;
tests)
	while read -r package files; do
		names=$(for file in $files; do tests_of "$package" "$file" || exit; done)
		echo "./$package -run ^(${names//$'\n'/|})\$|^TestScripts\$/^live\$"
	done <<<"$large"
	;;
*)
	echo "usage: $0 packages|tests" >&2
	exit 2
	;;
esac
