package monitor

import (
	"cmp"
	"context"
	"time"

	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// rollbackLimit is the least time that a standby has for a rollback: a full backup must be shipped, and built there.
const rollbackLimit = 2 * time.Hour

// awaitedRollback returns when the master has recorded a rollback that a standby has yet to follow, or the zero time.
// Until then that standby has transactions that Data.fs does not, which is a lag and no divergence. own is the
// master's repository.
func awaitedRollback(ctx context.Context, own, standby Copy) time.Time {
	applied := standby.newest.Entry.Name
	if !standby.Standby || standby.Problem != "" || standby.LastTID == 0 || own.place == nil || own.Problem != "" ||
		own.newest.Entry.Compare(applied) <= 0 {
		return time.Time{}
	}

	log := repository.ReadLog(own.place)
	newest, ok, _ := log.NewestIncrement(ctx, own.newest.Entry) // without these entries, the standby is reported
	if !ok || newest.Data.Chain.Compare(applied) <= 0 {
		return time.Time{}
	}
	full, ok, _ := log.FullOf(ctx, newest)
	if !ok || !full.Data.HasRollbackAfter(applied) {
		return time.Time{}
	}
	rollback, err := log.Read(ctx, full.Data.LastRollback())
	if err != nil {
		return time.Time{}
	}
	return rollback.Created
}

// assessRollback judges how long a standby has not followed a rollback.
func (a *assessment) assessRollback(c Copy) {
	kind := triage.StandbyLag.With(fault.Stepf("%s%s", triage.StandbyLag.Next, c.over))
	a.assessAge(kind, c.Where, c.Where, c.rolledBack, max(a.limits.Lag, rollbackLimit),
		c.Where+" has not followed the rollback")
}

// lastRollback returns the newest rollback from the first copy that has the undone work, or else from the first that
// has its backup; nil: none has. It reads nothing unless the newest full backup of a copy names a rollback.
func lastRollback(ctx context.Context, copies []Copy, data string) (found *branch.Rollback) {
	var last history.Name
	for _, c := range copies {
		if c.measured != nil && c.newestFull.Data.HasRollbackAfter(last) {
			last = c.newestFull.Data.LastRollback()
		}
	}
	if last == (history.Name{}) {
		return nil
	}

	for _, c := range copies {
		if c.measured == nil || c.newestFull.Data.LastRollback() != last {
			continue
		}
		r, err := branch.ReadRollback(ctx, c.measured, c.newestFull)
		if err != nil || r.At.IsZero() { // check and verify report a log that cannot be read
			continue
		}
		if r.Undone != 0 {
			_ = r.FindTo(ctx, data, 0) // with this limit it reads no backup, and cannot fail
			return &r
		}
		found = cmp.Or(found, &r)
	}
	return found
}
