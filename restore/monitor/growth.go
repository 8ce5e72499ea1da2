package monitor

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
)

const (
	// grownIn is the time whose increments tell how fast a repository grows.
	grownIn = 7 * 24 * time.Hour
	// grownLeast is the shortest time that tells it: a day has its quiet hours.
	grownLeast = 24 * time.Hour
	// foresight is how many times as far as that time a forecast may reach.
	foresight = 30
)

// growth is what the deltas since a time have added to a repository, with their blobs. A full is not counted: prune
// can remove another one for it. The zero growth was not read yet.
type growth struct {
	bytes int64
	since time.Time
}

// readGrowth reads what the chains of the last days have added, the newest first, back to where the log lacks an
// entry. An entry has the sums of its chain, so few are read.
func readGrowth(ctx context.Context, log *history.Log, newest history.Name, now time.Time) growth {
	g, begin := growth{since: now}, now.Add(-grownIn)
	last, err := log.Read(ctx, newest)
	for ok := err == nil; ok; {
		var full history.Record
		if full, ok, err = log.FullOf(ctx, last); err != nil || !ok {
			break
		}
		from := full
		if full.Created.Before(begin) {
			from = lastBefore(ctx, log, full, last, begin)
		}
		g.bytes += last.Data.ChainStored + last.Data.ChainBlobs - from.Data.ChainStored - from.Data.ChainBlobs
		if g.since = from.Created; !g.since.After(begin) {
			g.since = begin
			break
		}
		if last, ok, err = log.NewestIncrement(ctx, *full.Previous); err != nil {
			break
		}
	}
	return g
}

// lastBefore returns the last increment of a chain that was made before a time. The full was.
func lastBefore(ctx context.Context, log *history.Log, full, last history.Record, at time.Time) history.Record {
	behind := last.Number + 1
	for full.Number+1 < behind {
		name := full.Name
		name.Number = (full.Number + behind) / 2
		r, err := log.Read(ctx, name)
		if err == nil && r.Data != nil && r.Created.Before(at) {
			full = r
		} else { // of another kind, or missing: the one before it tells as much
			behind = name.Number
		}
	}
	return full
}

// forecast sets how fast a repository of this host grows, and when its disk is full at this rate. Where retention was
// at work meanwhile, that is not known: it may free as much as arrives. What one place has got arrives at the others,
// too, so it is read once.
func (g *growth) forecast(ctx context.Context, c *Copy, p Place) error {
	if p.Local == "" || c.newest.Position == 0 {
		return nil
	}
	now := clock.Now(ctx)
	if g.since.IsZero() {
		*g = readGrowth(ctx, repository.ReadLog(p.Source), c.newest.Entry.Name, now)
	}
	if daily, known := g.daily(now); known {
		c.Daily = &daily
		if c.Free != nil && !repository.PrunedSince(backend.Dir(p.Local), g.since) {
			c.FullAt = g.fullAt(*c.Free, now)
		}
	}
	return nil
}

// daily returns how much is added in a day, if the history is long enough to tell.
func (g growth) daily(now time.Time) (bytes int64, known bool) {
	span := now.Sub(g.since)
	return int64(float64(g.bytes) / span.Hours() * 24), span >= grownLeast
}

// fullAt returns when free bytes are used up if it goes on like that, the zero time if that is not soon.
func (g growth) fullAt(free int64, now time.Time) time.Time {
	span := now.Sub(g.since)
	if g.bytes == 0 || free/g.bytes >= foresight {
		return time.Time{}
	}
	return now.Add(time.Duration(float64(free) / float64(g.bytes) * float64(span))).UTC().Truncate(time.Second)
}
