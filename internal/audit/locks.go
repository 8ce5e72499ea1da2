package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/heal"
	"zodbrepl/internal/layers"
	"zodbrepl/internal/streams"
)

// sampledLocks is how many locks a round reads. No listing shows them, so each costs a request.
const sampledLocks = 64

// sampleLocks reads some locks of the newest chain. If one is missing or too short, so may others be: it extends all.
func (r *run) sampleLocks(ctx context.Context, s *survey) error {
	locks := layers.LocksOf(r.Place)
	if locks == nil || !r.MayWrite || s.hasOtherEnd || s.Catalog == nil {
		return nil
	}
	enough := locks.LockLength() / 2
	if r.now.Sub(hints.LocksOf(ctx, r.Repository, r.Place).Done.Since) > enough {
		return nil // the shipments have yet to extend them, which check reports
	}
	var unread error
	all := func(yield func(string) bool) {
		for _, f := range slices.Concat(s.newest.Files, s.zeros(ctx).Files) {
			if !yield(f.Name) {
				return
			}
		}
		for b, err := range s.newest.blobs() {
			if unread = err; err != nil || !yield(heal.BlobOf(b).Name) {
				return
			}
		}
	}
	errShort := errors.New("the lock is too short")
	read := func(ctx context.Context, name string) error {
		left, err := locks.LockLeft(ctx, name)
		if err == nil && left < enough {
			return errShort
		}
		return err
	}
	var short []string
	for name, err := range streams.Ahead(ctx, slices.Values(sample(all, r.now)), filesAtOnce, read) {
		if err == errShort {
			short = append(short, name)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) { // the listings find that
			return err
		}
	}
	if unread != nil || short == nil {
		return unread
	}
	err := locks.ProveLock(ctx)
	if err == nil {
		for _, failed := range streams.Ahead(ctx, all, 4*filesAtOnce, locks.ExtendLock) {
			if failed != nil && !errors.Is(failed, fs.ErrNotExist) {
				err = failed
				break
			}
		}
	}
	if err = cmp.Or(err, unread); err != nil {
		return fault.New(nil, "%s is not locked, and cannot be locked", fault.Path(r.Place, short[0])).Because(err)
	}
	for _, name := range short {
		r.restored(name)
	}
	return nil
}

// sample draws up to sampledLocks of the names, others at each time.
func sample(names iter.Seq[string], at time.Time) (some []string) {
	random, n := rand.New(rand.NewPCG(uint64(at.Unix()), 0)), 0
	for name := range names {
		if n++; n <= sampledLocks {
			some = append(some, name)
		} else if i := random.IntN(n); i < sampledLocks {
			some[i] = name
		}
	}
	return some
}
