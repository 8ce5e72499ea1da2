package monitor

import (
	"context"
	"os"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
)

// A clock that was ahead leaves times of the future. ZODB never goes back: after a day that a clock was ahead, every
// transaction of the next day gets a tid just behind the last one. Such times tell no age.

// dateMissing finds since when a copy lacks something that has a time of the future: since the first increment that
// has it, or else since the last backup, which had everything.
func (s *Status) dateMissing(ctx context.Context, places []Place) error {
	now := clock.Now(ctx)
	var ahead []*Copy
	for i := range s.Copies {
		if c := &s.Copies[i]; c.Since.After(now) {
			ahead = append(ahead, c)
		}
	}
	if ahead == nil {
		return nil
	}
	since := s.Run(hints.Backups).Began
	if fi, err := os.Stat(s.Data); err == nil && (since.IsZero() || since.After(now)) {
		since = fi.ModTime()
	}
	for _, c := range ahead {
		c.Since = earlier(since, now).UTC()
	}
	for r := range newestFirst(ctx, repository.ReadLog(places[0].Source), s.Copies[0].newest) {
		lacks := false
		for _, c := range ahead {
			if c.LastTID < r.Data.LastTID {
				c.Since, lacks = earlier(c.Since, r.Created), true
			}
		}
		if !lacks {
			break
		}
	}
	return ctx.Err()
}

// madeAt returns when an entry was made. If that is in the future, it returns when the entry came to its source, by
// the clock there.
func madeAt(ctx context.Context, src backend.Source, r history.Record) time.Time {
	now := clock.Now(ctx)
	if !r.Created.After(now) {
		return r.Created
	}
	files, _ := src.List(ctx, history.Dir)
	for _, f := range files {
		if strings.HasSuffix(r.Name.Path(), "/"+f.Name()) {
			if fi, err := f.Info(); err == nil {
				return earlier(fi.ModTime().UTC(), r.Created)
			}
		}
	}
	return r.Created
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
