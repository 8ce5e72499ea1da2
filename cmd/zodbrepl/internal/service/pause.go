package service

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

const (
	pauseExt  = ".zodbrepl-pause"
	pausePoll = 50 * time.Millisecond
	// probeLimit is the time for which the service's own probe may have the lock.
	probeLimit = time.Second
)

// StopLimit is the time that a job of the service has to end: watch writes the index of Data.fs first.
const StopLimit = 5 * time.Minute

// Pause makes the service of a Data.fs end its jobs, and start none until resume is called or this process ends. A
// live backup saves the last commits first, if it can. Without a service, Pause returns at once. The error is of the
// kind Busy while another command has paused the service.
func Pause(ctx context.Context, data, command string) (resume func(), err error) {
	var wish *backend.Lock
	_ = clock.Poll(ctx, probeLimit, pausePoll, func() bool {
		wish, err = backend.LockBeside(ctx, data, pauseExt, command+" of "+data)
		return !errors.Is(err, fault.Busy)
	})
	if errors.Is(err, fs.ErrNotExist) { // the command reports the missing directory, or creates it
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}

	var r Record
	isIdle := false
	stopped := clock.Poll(ctx, StopLimit+time.Minute, pausePoll, func() bool {
		r, err = Read(data)
		isIdle = err == nil && (r.Command != Command || r.IsPaused)
		return isIdle || errors.Is(err, fs.ErrPermission)
	})
	if isIdle {
		return func() { wish.Close() }, nil
	}

	wish.Close()
	if stopped != nil {
		return nil, stopped
	}
	return nil, fault.New(fault.Busy, "the service of %s does not pause", data).Because(err).
		Keeping("nothing was changed").Remedy("check its log messages, and whether a disk or mount is unresponsive")
}

// IsPauseWanted reports whether a command waits for the service to pause, or relies on that. The service must publish
// the end of a pause before it asks for the last time, and only then start a job.
func IsPauseWanted(data string) bool { return backend.IsLocked(data + pauseExt) }
