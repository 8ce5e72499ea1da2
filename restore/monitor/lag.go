package monitor

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// dateRemoved moves the beginning of each lag back to the transactions that a pack has removed from Data.fs. Otherwise
// a lag would never grow older than the history that the packs keep.
func (s *Status) dateRemoved(ctx context.Context, places []Place) {
	for i := range s.Copies {
		c, own := &s.Copies[i], s.Copies[0]
		switch {
		case c.Since.IsZero() || c.LastTID == 0:
		case c.LastTID < own.LastTID:
			log := repository.ReadLog(places[0].Source)
			if since, ok := c.firstMissing(ctx, log, own.newest.Entry); ok {
				c.Since = earlier(c.Since, since)
			}
		case c.isPacked: // no log has these transactions; the last backup found none of them
			c.earliest = c.LastTID.Time()
			if began := s.Run(hints.Backups).Began; began.After(c.earliest) {
				c.earliest = began
			}
		}
	}
}

// lagsSince returns when a lag began. If a pack hides that, the earliest possible time counts once it is beyond the
// limit. Before that it would raise a false alarm between each pack and the next backup.
func (c Copy) lagsSince(now time.Time, limit time.Duration) time.Time {
	if !c.earliest.IsZero() && now.Sub(c.earliest) > limit {
		return earlier(c.Since, c.earliest)
	}
	return c.Since
}

// firstMissing returns the time of the first transaction that a log has up to head, and the copy does not. If
// retention has removed that entry, it returns the time of the copy's last transaction: the lag cannot be older.
func (c Copy) firstMissing(ctx context.Context, log *history.Log, head history.Ref) (_ time.Time, ok bool) {
	has := c.newest.Entry.Name
	if has == (history.Name{}) {
		return time.Time{}, false
	}
	timeline := history.Timeline{head}
	if has.Epoch != head.Epoch {
		var err error
		if timeline, err = log.Timeline(ctx, head); err != nil {
			return time.Time{}, false
		}
	}

	for _, end := range timeline {
		name := end.Zero().Next()
		if name.Compare(has) <= 0 {
			name = has.Next()
		}
		for n := 0; n < countedEntries && name.Compare(end.Name) <= 0; n, name = n+1, name.Next() {
			r, err := log.Read(ctx, name)
			switch {
			case err != nil:
				return c.LastTID.Time(), errors.Is(err, fs.ErrNotExist)
			case r.Data == nil || r.Data.LastTID <= c.LastTID:
			case r.Data.FirstTID > c.LastTID:
				return earlier(r.Created, r.Data.FirstTID.Time()), true
			default: // the copy has a part of this increment
				return r.Created, true
			}
		}
	}
	return time.Time{}, false
}
