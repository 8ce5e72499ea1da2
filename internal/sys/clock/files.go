package clock

import (
	"context"
	"syscall"
	"time"
)

// FileAge returns how long ago a file was written. now is by the clock that dates the file, which may be a server's.
// A test clock counts instead, unless the file is later than that clock.
func FileAge(ctx context.Context, written, now time.Time) time.Duration {
	if test, ok := testTime(ctx); ok && !written.After(test) {
		return test.Sub(written)
	}
	return now.Sub(written)
}

// LastChange returns changed, the ctime of a file. No test can set that, so the file's mtime, written, stands in for a
// ctime that is later than a test clock.
func LastChange(ctx context.Context, changed, written time.Time) time.Time {
	if test, ok := testTime(ctx); ok && changed.After(test) {
		return written
	}
	return changed
}

// testTime returns the time of a test clock: that of the context, or of package testing/synctest. The kernel follows
// neither when it dates a file. ok is false if Now agrees with the kernel, to an hour.
func testTime(ctx context.Context) (now time.Time, ok bool) {
	var kernel syscall.Timeval
	if syscall.Gettimeofday(&kernel) != nil {
		return now, false
	}

	now = Now(ctx)
	return now, now.Sub(time.Unix(kernel.Unix())).Abs() > time.Hour
}
