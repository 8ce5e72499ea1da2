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

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// No listing shows locks, so each costs a request. A round reads some at random. A single file loses its lock only if
// it is written again: so of the files that were written since the last round, it also reads the oldest.
const (
	randomLocks = 32
	oldestFiles = 8 // entries, and as many other files
	oldestBlobs = 2 // in each turn
)

// lockSampler checks some locks of a bucket, and extends all if one is too short.
type lockSampler struct {
	*scope
	settler *settler  // shows which files are still needed, and counts an extension as a healing
	since   time.Time // when the last round without a fault began
}

// locks returns those of the copy, unless the shipments have yet to extend them, which check reports.
func (ls *lockSampler) locks(ctx context.Context) backend.Locks {
	locks := backend.LocksOf(ls.Place)
	if locks == nil || !ls.MayWrite || ls.sinceExtension(ctx) > locks.LockLength()/2 {
		return nil
	}
	return locks
}

func (ls *lockSampler) sinceExtension(ctx context.Context) time.Duration {
	return ls.now.Sub(hints.LocksOf(ctx, ls.Repository, ls.Place).Done.Since)
}

// isRecent reports whether a file of a locked bucket was written since the last round.
func (ls *lockSampler) isRecent(entries []fs.DirEntry, name string) bool {
	if ls.since.IsZero() || backend.LocksOf(ls.Place) == nil {
		return false
	}
	fi := infoIn(entries, path.Base(name))
	return fi != nil && fi.ModTime().After(ls.since.Add(-time.Minute))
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
func (ls *lockSampler) sampleLocks(ctx context.Context, s *survey) (unread error) {
	if ls.locks(ctx) == nil {
		return nil
	}
	var some, oldest []string
	random, n, taken := rand.New(rand.NewPCG(uint64(ls.now.Unix()), 0)), 0, map[string]int{}
	for name := range s.locked(ctx, &unread) {
		if dir := dirOf(name); taken[dir] < oldestFiles && ls.isRecent(s.dirs[dir], name) {
			oldest, taken[dir] = append(oldest, name), taken[dir]+1
		} else if n++; n <= randomLocks {
			some = append(some, name)
		} else if i := random.IntN(n); i < randomLocks {
			some[i] = name
		}
	}
	return cmp.Or(unread, ls.checkLocks(ctx, append(some, oldest...)))
}

// checkLocks reads some locks. If one that is needed is missing or too short, so may others be: it extends all.
func (ls *lockSampler) checkLocks(ctx context.Context, names []string) error {
	locks := ls.locks(ctx)
	if locks == nil {
		return nil
	}
	least := locks.LockLength() - max(ls.sinceExtension(ctx), 0)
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
	if err := ls.extendLocks(ctx, locks, short); err != nil {
		return fault.New(nil, "%s has files without a lock, and they cannot be locked", ls.Place).Because(err)
	}
	return nil
}

func (ls *lockSampler) extendLocks(ctx context.Context, locks backend.Locks, short map[string]bool) (unread error) {
	s, err := ls.settler.settle(ctx)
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
	// After a failed extension, as when a damaged entry has hidden its files, a short lock is no further damage.
	isExplained := hints.LocksOf(ctx, ls.Repository, ls.Place).Failure != ""
	for name, err := range streams.Ahead(ctx, s.locked(ctx, &unread), 4*filesAtOnce, locks.ExtendLock) {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		} else if short[name] && !isExplained {
			ls.settler.restorer.restored(name)
		}
	}
	return unread
}
