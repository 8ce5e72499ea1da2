package live

import (
	"context"
	"errors"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

const (
	// lookAside is the pause between two looks at lockfile.Aside. ZEO does not run meanwhile. But each look wakes an
	// idle host, and six wake-ups a second cost more than 0.1 % of a core.
	lookAside = time.Second / 2
	// asidePatience is the time that a live backup has for its last increment.
	asidePatience = 3 * farewell
)

// errAside ends a run that gives way to a handover.
var errAside = errors.New("a handover needs the repository")

// StepAside makes a running live backup of the repository bring a last increment to all targets and then wait, and
// keeps every other one from beginning, until release is called or this process ends. The error is of the kind Busy
// when it does not stop within half a minute.
func StepAside(ctx context.Context, repository backend.Dir) (release func(), err error) {
	wish, err := awaitLock(ctx, lockPatience, func() (*backend.Lock, error) { // whoever looks has it for a moment
		return backend.LockFile(ctx, repository.Path(lockfile.Aside), "repository "+repository.String())
	})
	if err != nil {
		return nil, err
	}
	lock, err := awaitLock(ctx, asidePatience, func() (*backend.Lock, error) { return Lock(ctx, repository) })
	if err != nil {
		wish.Close()
		return nil, err
	}
	return func() { lock.Close(); wish.Close() }, nil
}

// awaitLock takes a lock that another process may have for a time. It returns the last refusal, also when ctx ends.
func awaitLock(ctx context.Context, limit time.Duration, take func() (*backend.Lock, error)) (
	lock *backend.Lock, err error) {
	_ = clock.Poll(ctx, limit, lockPatience/30, func() bool {
		lock, err = take()
		return !errors.Is(err, fault.Busy)
	})
	return lock, err
}

// mustStepAside reports whether a handover needs the repository.
func mustStepAside(repository backend.Dir) bool {
	return backend.IsLocked(repository.Path(lockfile.Aside))
}

// stepAside ends a run when a handover needs the repository.
func (m *master) stepAside(ctx context.Context, stop context.CancelCauseFunc) {
	pause := max(lookAside, m.Poll)
	for clock.Sleep(ctx, pause) == nil {
		if mustStepAside(m.Repository) {
			stop(errAside)
		}
	}
}

// awaitHandover waits until no handover is under way. One that has died may have left an offer: the successor can take
// it at any time, so that nothing may be backed up until it is decided.
func (o Options) awaitHandover(ctx context.Context) {
	defer o.Observer.Paused(false)
	var reported fault.Tracker
	for ; ctx.Err() == nil; _ = clock.Sleep(ctx, time.Second) {
		state, next := "", fault.Step{}
		switch {
		case mustStepAside(o.Repository):
			state, next = "running", fault.Text("wait for that command to finish")
		case isOffered(ctx, o.Repository):
			state = "offered"
			next = fault.Stepf("to finish the handover, run %s\nto withdraw the offer, run %s", fault.Run("handover"),
				fault.Run("handover", "--cancel"))
		default:
			return
		}
		o.Observer.Paused(true)
		if reported.IsNewReason("handover", state) {
			o.Log.Warn("nothing is backed up during a handover or a recovery in place", "data", o.Data, "next",
				next)
		}
	}
}

// isOffered reports whether the log of the repository ends with an offer.
func isOffered(ctx context.Context, repo backend.Dir) bool {
	all := repository.ReadLog(repo).Sight(ctx, history.Line{}, history.Hint{}).Epochs
	return len(all) > 0 && all[len(all)-1].Kind == history.Offered
}
