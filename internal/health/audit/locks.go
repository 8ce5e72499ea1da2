package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"math/rand/v2"
	"path"
	"slices"
	"time"

	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/repo/layers"
	"zodbrepl/internal/streams"
)

// No listing shows locks, so each costs a request. A round reads some at random. A single file loses its lock only if
// it is written again: so of the files that were written since the last round, it also reads the oldest.
const (
	randomLocks = 32
	oldestFiles = 8 // entries, and as many other files
	oldestBlobs = 2 // in each turn
)

// locks returns those of the copy, unless the shipments have yet to extend them, which check reports.
func (r *run) locks(ctx context.Context) layers.Locks {
	locks := layers.LocksOf(r.Place)
	if locks == nil || !r.MayWrite || r.sinceExtension(ctx) > locks.LockLength()/2 {
		return nil
	}
	return locks
}

func (r *run) sinceExtension(ctx context.Context) time.Duration {
	return r.now.Sub(hints.LocksOf(ctx, r.Repository, r.Place).Done.Since)
}

// isRecent reports whether a file of a locked bucket was written since the last round.
func (r *run) isRecent(entries []fs.DirEntry, name string) bool {
	if r.record.Since.IsZero() || layers.LocksOf(r.Place) == nil {
		return false
	}
	fi := infoIn(entries, path.Base(name))
	return fi != nil && fi.ModTime().After(r.record.Since.Add(-time.Minute))
}

// locked yields the files that must be locked: those of the newest chain and its bases.
func (s *survey) locked(ctx context.Context, unread *error) iter.Seq[string] {
	return func(yield func(string) bool) {
		if s.Catalog == nil || s.hasOtherEnd {
			return
		}
		for _, f := range slices.Concat(s.zeros(ctx).Files, s.newest.Files) {
			if !yield(f.Name) {
				return
			}
		}
		for b, err := range s.newest.blobs() {
			if *unread = err; err != nil || !yield(heal.BlobOf(b).Name) {
				return
			}
		}
	}
}

// sampleLocks checks the locks of the first turn.
func (r *run) sampleLocks(ctx context.Context, s *survey) (unread error) {
	if r.locks(ctx) == nil {
		return nil
	}
	var some, oldest []string
	random, n, taken := rand.New(rand.NewPCG(uint64(r.now.Unix()), 0)), 0, map[string]int{}
	for name := range s.locked(ctx, &unread) {
		if dir := dirOf(name); taken[dir] < oldestFiles && r.isRecent(s.dirs[dir], name) {
			oldest, taken[dir] = append(oldest, name), taken[dir]+1
		} else if n++; n <= randomLocks {
			some = append(some, name)
		} else if i := random.IntN(n); i < randomLocks {
			some[i] = name
		}
	}
	return cmp.Or(unread, r.checkLocks(ctx, append(some, oldest...)))
}

// checkLocks reads some locks. If one that is needed is missing or too short, so may others be: it extends all.
func (r *run) checkLocks(ctx context.Context, names []string) error {
	locks := r.locks(ctx)
	if locks == nil {
		return nil
	}
	least := locks.LockLength() - max(r.sinceExtension(ctx), 0)
	errShort, short := errors.New("the lock is too short"), map[string]bool{}
	read := func(ctx context.Context, name string) error {
		left, err := locks.LockLeft(ctx, name)
		if err == nil && left < least {
			return errShort
		}
		return err
	}
	for name, err := range streams.Ahead(ctx, slices.Values(names), filesAtOnce, read) {
		if err == errShort {
			short[name] = true
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) { // the listings find that
			return err
		}
	}
	if len(short) == 0 {
		return nil
	}
	if err := r.extendLocks(ctx, locks, short); err != nil {
		return fault.New(nil, "%s has files without a lock, and they cannot be locked", r.Place).Because(err)
	}
	return nil
}

func (r *run) extendLocks(ctx context.Context, locks layers.Locks, short map[string]bool) (unread error) {
	s, err := r.settle(ctx)
	if err != nil {
		return err
	}
	isNeeded := false
	for name := range s.locked(ctx, &unread) {
		isNeeded = isNeeded || short[name]
	}
	if !isNeeded {
		return unread
	}
	if err := locks.ProveLock(ctx); err != nil {
		return err
	}
	for name, err := range streams.Ahead(ctx, s.locked(ctx, &unread), 4*filesAtOnce, locks.ExtendLock) {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		} else if short[name] {
			r.restored(name)
		}
	}
	return unread
}
