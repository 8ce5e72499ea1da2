package monitor

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// dateRemoved moves the beginning of each lag back to the transactions that a pack has removed from Data.fs. Otherwise
// a lag would never grow older than the history that the packs keep.
func (s *Status) dateRemoved(ctx context.Context, places []Place) {
	for i := range s.Copies {
		c, own := &s.Copies[i], s.Copies[0]
		switch {
		case c.Since.IsZero() || c.LastTID == 0:
		case c.LastTID < own.LastTID:
			if since, ok := c.firstMissing(ctx, places[0].Source, own.newest.Entry); ok {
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
func (c Copy) firstMissing(ctx context.Context, src backend.Source, head history.Ref) (_ time.Time, ok bool) {
	log, has := repository.ReadLog(src), c.newest.Entry.Name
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
			case err != nil: // most numbers before a migrated full backup never had an entry
				return c.LastTID.Time(), errors.Is(err, fs.ErrNotExist) && end.Number < history.FirstSparse
			case r.Data == nil || r.Data.LastTID <= c.LastTID:
			case r.Data.FirstTID > c.LastTID:
				return earlier(r.Created, r.Data.FirstTID.Time()), true
			case c.followed || c.isPacked: // the copy has a part of this increment, and no Data.fs shows the rest
				return earlier(r.Created, c.firstMissingIn(ctx, src, r).Time()), true
			default:
				return r.Created, true
			}
		}
	}
	return time.Time{}, false
}

// searchedBytes is how much of an increment is read for the time of a transaction: twice the default size of the
// increments of a live backup.
const searchedBytes = 32 << 20

// firstMissingIn returns the first transaction of an increment that the copy does not have. If it cannot be read, or
// lies too far inside, it returns the last one: the lag is at least that old.
func (c Copy) firstMissingIn(ctx context.Context, src backend.Source, r history.Record) filestorage.TID {
	first := r.Data.LastTID
	inc, err := repository.IncrementOf(r)
	if err != nil || c.newest.Position-inc.Start > searchedBytes {
		return first
	}

	check := filestorage.NewChecker(inc.File, inc.Start)
	check.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
		if h.TID <= c.LastTID {
			return nil
		}
		first = h.TID
		return streams.ErrEnough
	}
	_ = inc.Copy(ctx, src, check, 1) // watch and verify report damage
	return first
}

// behindSince returns when the lag of a standby began that is to apply an entry next. Its transactions may have waited
// in a journal before that entry was made.
func behindSince(ctx context.Context, src backend.Source, next history.Record, head history.Ref,
	applied repository.Boundary) time.Time {
	since := madeAt(ctx, src, next)
	standby := Copy{LastTID: applied.LastTID, newest: applied, followed: true}
	if first, ok := standby.firstMissing(ctx, src, head); ok && applied.LastTID != 0 {
		since = earlier(since, first)
	}
	return since.UTC()
}
