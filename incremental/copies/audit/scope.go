package audit

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
)

// scope is the copy that a turn works on, with its site and the time. It does not change once the work has begun.
type scope struct {
	Site
	Copy
	of    auditstate.Of
	depth auditstate.Depth
	now   time.Time
	// isSuspected: a shipment has met damage, perhaps in a file of the right size.
	isSuspected bool
}

func (s Site) newScope(ctx context.Context, c Copy, d auditstate.Depth) *scope {
	now := clock.Now(ctx)
	of := auditstate.Of{Repository: s.Repository, Copy: c.Place.String()}
	return &scope{Site: s, Copy: c, of: of, depth: d, now: now.UTC().Truncate(time.Second)}
}

func (sc *scope) mustBeMounted(ctx context.Context) error {
	err := sc.Err
	if err == nil && sc.Dir != "" {
		err = timeout.Do(ctx, timeout.Limit{Where: sc.Place, After: time.Minute}, func() error {
			return durable.MustBeMounted(filepath.Join(sc.Dir, "blobs"))
		})
	}
	if err != nil || sc.IsOwn {
		return err
	}
	return sc.of.MustBeMounted(ctx, sc.Place)
}

// lockHealing waits a while for another run that heals the copy.
func (sc *scope) lockHealing(ctx context.Context) (lock *backend.Lock, err error) {
	_ = clock.Poll(ctx, time.Minute, 100*time.Millisecond, func() bool {
		lock, err = sc.of.Lock(ctx, "heal")
		return !errors.Is(err, fault.Busy)
	})
	return lock, err
}

// donors returns the copies that may have what this one has lost. A sound one needs none of the Others.
func (sc *scope) donors(isSound bool) []Copy {
	all := slices.Clone(sc.Copies)
	if !isSound {
		all = append(all, sc.Others.all()...)
	}
	return slices.DeleteFunc(all, func(c Copy) bool { return c.Place.String() == sc.Place.String() })
}

func (sc *scope) isAlone() bool { return len(sc.Copies)+len(sc.Others.all()) < 2 }

func (sc *scope) isRepository(src backend.Source) bool { return src.String() == sc.Repository.String() }

// recoveryKey returns the option that a command needs to decrypt the copy.
func (sc *scope) recoveryKey() []any {
	if sc.isSealed() {
		return []any{"--key", "RECOVERY.KEY"}
	}
	return nil
}

// wasPrunedSince reports whether a prune has begun since a survey has listed the log. What that survey misses then
// proves nothing, and must not be put back.
func (sc *scope) wasPrunedSince(ctx context.Context, s *survey) bool {
	if s.Catalog == nil {
		return false
	}
	now, err := repository.ReadLog(sc.Place).Listing(ctx)
	return err == nil && !slices.Equal(now.Pruned, s.Past.Listing.Pruned)
}
