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
// from which the next run continues. Without the hint, the pass is repeated.
type locks struct {
	*shipment
	bucket *s3.Bucket
	name   string // of the hint
	stored hints.Hint
	hints.Locks
	hidden hints.HiddenFiles
}

// openLocks sets s.locks if the storage under the target has lock=. It refuses a view of the past.
func (s *shipment) openLocks(ctx context.Context, storage backend.Place, id string) error {
	if backend.AbilitiesOf(storage).Has(backend.IsPast) {
		return fault.New(fault.Usage, "as-of= is a read-only view, and cannot be a target").
			Keeping("nothing was sent").
			Remedy("remove as-of= from the URL; after a break-in, ship to a new prefix")
	}
	bucket, ok := storage.(*s3.Bucket)
	if !ok {
		return nil
	}
	stored := hints.Read(ctx, s.Repository, hints.LocksPrefix+id)
	l := &locks{s, bucket, hints.LocksPrefix + id, stored, stored.Locks, stored.Hidden}
	if bucket.Lock() != 0 {
		s.locks, l.Target = l, TargetName(s.where)
	} else if l.Days != 0 {
		s.Log.Warn("the URL no longer has lock=: new files are not locked, and no lock is extended", "target", s.where)
		l.Locks, l.hidden = hints.Locks{}, hints.HiddenFiles{}
		l.save(ctx)
	}
	return nil
}

// proveLocks refuses a target that does not lock, when it is new or lock= has changed.
func (s *shipment) proveLocks(ctx context.Context, isNew bool) error {
	l := s.locks
	if l == nil || !isNew && l.Days == l.bucket.Lock().Days() {
		return nil
	}
	if err := l.bucket.ProveLock(ctx); err != nil {
		return err
	}
	if isNew || l.Days == 0 {
		l.Chain, l.hidden = s.there.Chain, hints.HiddenFiles{}
	}
	l.Locks = hints.Locks{Target: l.Target, Days: l.bucket.Lock().Days(), Chain: l.Chain}
	l.save(ctx)
	return nil
}

// extendLocks follows the increments of a run. A failed extension is reported as known damage is: the target has all
// increments, so nothing that waits for them is held back.
func (s *shipment) extendLocks(ctx context.Context) error {
	if err := s.proveLocks(ctx, false); err != nil || s.locks == nil {
		return err
	}
	l := s.locks
	defer l.save(context.WithoutCancel(ctx))
	at, err := l.bucket.Activity()
	if err == nil {
		doubt := l.awaitHealing(ctx)
		err = cmp.Or(l.extend(ctx, at), doubt)
	}
	if err == nil && !l.hidden.Seen.IsZero() {
		return ctx.Err() // the failure holds
	}
	if err == nil {
		l.Failure = ""
	} else if ctx.Err() == nil {
		l.Failure = err.Error()
	}
	switch {
	case err == nil || ctx.Err() != nil:
		s.hint.SetReason("locks", "")
	case s.Findings:
		s.damage = fault.New(nil, "not all object locks in %s were extended", s.where).Because(err).
			Keeping("all increments were shipped")
	default:
		s.hint.Warn(s.Log, "locks", at.Now.Format(time.DateOnly),
			"not all object locks were extended; all increments were shipped",
			"target", s.where, "err", err, "next", fault.Next(err))
	}
	return ctx.Err()
}

func (l *locks) save(ctx context.Context) {
	if l.stored.Locks != l.Locks || l.stored.Hidden != l.hidden {
		l.stored.Locks, l.stored.Hidden = l.Locks, l.hidden
		remember(ctx, l.ShipOptions, l.name, l.stored)
	}
}

// awaitHealing makes a whole pass due when the damage that has hidden files is gone. A backup looks once an hour.
// Until then the passes leave out a chain that has ended, so that a prune can remove it if there is no repair.
func (l *locks) awaitHealing(ctx context.Context) (doubt error) {
	if l.hidden.Seen.IsZero() || time.Since(l.hidden.Seen).Abs() < time.Hour && !l.Findings {
		return nil
	}
	needs, err := retention.Needed(ctx, l.target, l.hidden.Chain, history.Name{})
	if l.hidden.Seen, doubt = time.Now(), cmp.Or(err, needs.Problem); doubt == nil {
		l.Chain, l.Done, l.Begun = l.hidden.Chain, hints.LockPass{}, hints.LockPass{}
		l.hidden = hints.HiddenFiles{}
	}
	return doubt
}

// extend does what is due: nothing, the files of new increments that this run has not written, or a whole pass.
func (l *locks) extend(ctx context.Context, at s3.Activity) error {
	head, lock := l.hint.Log.Head, l.bucket.Lock()
	holds := func(p hints.LockPass, limit time.Duration) bool {
		age := at.Now.Sub(p.Since)
		return age > -time.Minute && age < limit && p.Head.Epoch == head.Epoch &&
			(p.Head == l.before || p.Head.Compare(l.before.Name) < 0)
	}
	isOwn := !at.Reused && l.res.Resumed == 0
	var doubt, err error
	switch {
	case l.isNew && isOwn:
		if doubt, err = l.pass(ctx, head.Name, nil); err != nil {
			return err
		}
		l.Done = hints.LockPass{Since: at.Began, Head: head}
	case !holds(l.Done, lock.Renewal()):
		if !holds(l.Begun, lock.Renewal()) {
			l.Begun, l.Reached = hints.LockPass{Since: at.Now, Head: head}, ""
		}
		canWait := l.Known || holds(l.Done, lock.Renewal()+lock.Grace()/2) // a live backup ships again soon
		if doubt, err = l.pass(ctx, history.Name{}, l.recorder(ctx, canWait)); errors.Is(err, errYielded) {
			return doubt
		} else if err != nil {
			return err
		}
		l.Done, l.Begun, l.Reached = l.Begun, hints.LockPass{}, ""
	case isOwn && l.Done.Head == l.before && l.Chain == l.from.Chain:
		l.Done.Head = head
	}
	if l.Done.Head != head {
		more, err := l.pass(ctx, l.Done.Head.Name, nil)
		if doubt = cmp.Or(doubt, more); err != nil {
			return err
		}
	}
	l.Done.Head, l.Chain = head, l.from.Chain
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
func (l *locks) pass(ctx context.Context, known history.Name, record func(lockable) error) (doubt, err error) {
	if err := l.bucket.ProveLock(ctx); err != nil {
		return nil, err
	}
	needs, err := retention.Needed(ctx, l.target, l.Chain, known)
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
