package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/transport/s3"
)

const (
	locksAtOnce    = 64
	lockCheckpoint = 5000             // files between two records of the progress
	lockTurn       = 20 * time.Second // after which a pass that can wait yields to the next increment
)

// locks keeps the promise of lock=. A new object has a lock with some slack. Before the slack of the oldest one is
// used up, a pass extends the locks of all files that are still needed. A crash leaves some longer locks, and a hint
// from which the next run continues. Without the hint, the pass is repeated. For a target without lock= the pointer is
// nil, and prove and extendLocks do nothing.
type locks struct {
	route  route
	bucket *s3.Bucket
	stored hints.Locking
	hints.Locks
	hidden hints.HiddenFiles
}

// lockedRun describes the shipment after which locks are extended.
type lockedRun struct {
	before, head history.Ref  // the last entry of the target when the run began, and now
	chain        history.Name // the newest chain of the repository
	isNew        bool         // the target was empty when the run began
	hasResumed   bool         // the run has used bytes that an earlier run had left
	isRepeated   bool         // a live backup or a timer ships again soon
	findings     bool         // see ShipOptions.Findings
}

// openLocks returns nil unless the storage under the target has lock=. It refuses a view of the past.
func openLocks(ctx context.Context, r route, storage backend.Place) (*locks, error) {
	if backend.AbilitiesOf(storage).Has(backend.IsPast) {
		return nil, fault.New(fault.Usage, "as-of= is a read-only view, and cannot be a target").
			Keeping("nothing was sent").
			Remedy("remove as-of= from the URL; after a break-in, ship to a new prefix")
	}
	bucket, ok := storage.(*s3.Bucket)
	if !ok {
		return nil, nil
	}
	stored := hints.ReadLocking(ctx, r.repo, TargetName(r.where))
	l := &locks{route: r, bucket: bucket, stored: stored, Locks: stored.Locks, hidden: stored.Hidden}
	if bucket.Lock() != 0 {
		l.Target = TargetName(r.where)
		return l, nil
	}
	if l.Days != 0 {
		r.logger.Warn("the URL no longer has lock=: new files are not locked, and no lock is extended",
			"target", r.where)
		l.Locks = hints.Locks{}
		l.hidden = hints.HiddenFiles{}
		l.save(ctx)
	}
	return nil, nil
}

// prove refuses a target that does not lock, when it is new or lock= has changed. chain is its newest chain.
func (l *locks) prove(ctx context.Context, chain history.Name, isNew bool) error {
	if l == nil || !isNew && l.Days == l.bucket.Lock().Days() {
		return nil
	}
	if err := l.bucket.ProveLock(ctx); err != nil {
		return err
	}
	if isNew || l.Days == 0 {
		l.Chain = chain
		l.hidden = hints.HiddenFiles{}
	}
	l.Locks = hints.Locks{Target: l.Target, Days: l.bucket.Lock().Days(), Chain: l.Chain}
	l.save(ctx)
	return nil
}

// extendLocks follows the increments of a run, and prove. A failed extension is reported as known damage is, by a
// warning or as failure: the target has all increments, so nothing that waits for them is held back.
func (l *locks) extendLocks(ctx context.Context, hint *hints.Target, run lockedRun) (failure, err error) {
	if l == nil {
		return nil, nil
	}
	defer l.save(context.WithoutCancel(ctx))
	at, err := l.bucket.Activity()
	if err == nil {
		doubt := l.awaitHealing(ctx, run.findings)
		err = l.extend(ctx, at, run)
		err = cmp.Or(err, doubt)
	}
	if err == nil && !l.hidden.Seen.IsZero() {
		return nil, ctx.Err() // the failure holds
	}
	if err == nil {
		l.Failure = ""
	} else if ctx.Err() == nil {
		l.Failure = err.Error()
	}
	switch {
	case err == nil || ctx.Err() != nil:
		hint.Warnings.IsNewReason("locks", "")
	case run.findings:
		failure = fault.New(nil, "not all object locks in %s were extended", l.route.where).Because(err).
			Keeping("all increments were shipped")
	default:
		hint.Warn(l.route.logger, "locks", at.Now.Format(time.DateOnly),
			"not all object locks were extended; all increments were shipped",
			"target", l.route.where, "err", err, "next", fault.Next(err))
	}
	return failure, ctx.Err()
}

func (l *locks) save(ctx context.Context) {
	if l.stored.Locks != l.Locks || l.stored.Hidden != l.hidden {
		l.stored.Locks = l.Locks
		l.stored.Hidden = l.hidden
		remember(ctx, l.route.repo, l.route.logger, l.stored)
	}
}

// awaitHealing makes a whole pass due when the damage that has hidden files is gone. A backup looks once an hour.
// Until then the passes leave out a chain that has ended, so that a prune can remove it if there is no repair.
func (l *locks) awaitHealing(ctx context.Context, isForced bool) (doubt error) {
	if l.hidden.Seen.IsZero() || time.Since(l.hidden.Seen).Abs() < time.Hour && !isForced {
		return nil
	}
	needs, err := retention.Needed(ctx, l.route.target, l.hidden.Chain, history.Name{})
	l.hidden.Seen = time.Now()
	doubt = cmp.Or(err, needs.Problem)
	if doubt == nil {
		l.Chain = l.hidden.Chain
		l.Done = hints.LockPass{}
		l.Begun = hints.LockPass{}
		l.hidden = hints.HiddenFiles{}
	}
	return doubt
}

// extend does what is due: nothing, the files of new increments that this run has not written, or a whole pass.
func (l *locks) extend(ctx context.Context, at s3.Activity, run lockedRun) error {
	head, lock := run.head, l.bucket.Lock()
	holds := func(p hints.LockPass, limit time.Duration) bool {
		age := at.Now.Sub(p.Since)
		return age > -time.Minute && age < limit && p.Head.Epoch == head.Epoch &&
			(p.Head == run.before || p.Head.Compare(run.before.Name) < 0)
	}
	if run.chain != (history.Name{}) && run.chain.Compare(l.Chain) < 0 { // a promotion has left that chain behind
		l.Chain = run.chain
	}
	isOwn := !at.Reused && !run.hasResumed
	var doubt, err error
	switch {
	case run.isNew && isOwn:
		if doubt, err = l.pass(ctx, run, head.Name, nil); err != nil {
			return err
		}
		l.Done = hints.LockPass{Since: at.Began, Head: head}
	case !holds(l.Done, lock.Renewal()):
		if !holds(l.Begun, lock.Renewal()) {
			l.Begun = hints.LockPass{Since: at.Now, Head: head}
			l.Reached = ""
		}
		canWait := run.isRepeated || holds(l.Done, lock.Renewal()+lock.Grace()/2)
		if doubt, err = l.pass(ctx, run, history.Name{}, l.recorder(ctx, canWait)); errors.Is(err, errYielded) {
			return doubt
		} else if err != nil {
			return err
		}
		l.Done = l.Begun
		l.Begun = hints.LockPass{}
		l.Reached = ""
	case isOwn && l.Done.Head == run.before && l.Chain == run.chain:
		l.Done.Head = head
	}
	if l.Done.Head != head {
		more, err := l.pass(ctx, run, l.Done.Head.Name, nil)
		if doubt = cmp.Or(doubt, more); err != nil {
			return err
		}
	}
	l.Done.Head = head
	l.Chain = run.chain
	return doubt
}

var errYielded = errors.New("the next shipment continues")

// recorder returns the function that records the progress of a whole pass.
func (l *locks) recorder(ctx context.Context, canWait bool) func(lockable) error {
	var began time.Time
	count := 0
	return func(f lockable) error {
		if l.Reached, count = f.position, count+1; count == 1 {
			began = time.Now()
		} else if count%lockCheckpoint == 0 {
			l.save(ctx)
		}
		if canWait && time.Since(began) > lockTurn {
			return errYielded
		}
		return nil
	}
}

// pass extends the locks of the needed files, except those of the increments up to known. With record it begins after
// l.Reached. Damage in the target is a doubt, and must not leave the other files without protection.
func (l *locks) pass(ctx context.Context, run lockedRun, known history.Name,
	record func(lockable) error) (doubt, err error) {
	if err := l.bucket.ProveLock(ctx); err != nil {
		return nil, err
	}
	needs, err := l.needed(ctx, known, run)
	if err != nil {
		return nil, err
	}
	doubt, after := needs.Problem, ""
	if doubt != nil {
		if l.hidden.Seen.IsZero() {
			l.hidden = hints.HiddenFiles{Chain: l.Chain, Seen: time.Now()}
		}
		l.Failure = doubt.Error()
	}
	if record != nil {
		after = l.Reached
	}
	for f, err := range streams.Ahead(ctx, lockables(needs, after), locksAtOnce, l.lock) {
		if f.err == nil && errors.Is(err, fs.ErrNotExist) {
			err = nil // the audit puts it back, with a new lock
		}
		if err == nil && record != nil {
			err = record(f)
		}
		if err != nil {
			return doubt, err
		}
	}
	return doubt, ctx.Err()
}

func (l *locks) lock(ctx context.Context, f lockable) error {
	if f.err != nil {
		return f.err
	}
	if f.isOptional {
		if _, err := l.bucket.Facts(ctx, f.name); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	return l.bucket.ExtendLock(ctx, f.name)
}

// lockable is a file of a pass, or the error of a blob list.
type lockable struct {
	name       string
	position   string // ascends during a pass, and does not depend on the other files
	isOptional bool
	err        error
}

func lockables(needs retention.Needs, after string) iter.Seq[lockable] {
	return func(yield func(lockable) bool) {
		for _, name := range needs.Files {
			if f := (lockable{name: name, position: "1 " + name}); f.position > after && !yield(f) {
				return
			}
		}
		for b, err := range needs.Blobs {
			f := lockable{blob.Store.Path(b.OID, b.TID), fmt.Sprintf("2 %016x %016x", uint64(b.OID), uint64(b.TID)),
				b.State != blob.Stored, err}
			if (err != nil || f.position > after) && !yield(f) {
				return
			}
		}
	}
}
