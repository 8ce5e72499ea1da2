package monitor

import (
	"context"
	"iter"
	"slices"

	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// readPlaces reads what repositories tell where no Data.fs is: the newest transaction of the first one, and how much
// of that the others have, and the standbys that follow them.
func (s *Status) readPlaces(ctx context.Context, places []Place) error {
	var first history.Sight
	for i, p := range places {
		sight := repository.ReadLog(p.Source).Sight(ctx, history.Line{}, history.Hint{})
		if i == 0 {
			first = sight
		}
		c := Copy{Where: p.Source.String()}
		if !sight.Known {
			c.setUnreadable(sight.Err, fault.Text("check the path of the repository"))
		} else if err := s.measure(ctx, &c, p, sight.Line().At); err != nil {
			return err
		}
		if i == 0 && c.unlogged == noBackupYet {
			c.findRepozo(ctx, p.Source)
		}
		if n := len(sight.Epochs); i == 0 && n > 0 {
			s.Lineage, s.Epoch, s.Newest = sight.Lineage, sight.Epochs[n-1].Head.Epoch, c.newest
		}
		if i == 0 && !c.Unknown && p.Local != "" {
			s.readRuns(ctx, p, hints.Remembered...)
		}
		s.addCopy(ctx, c, p, i == 0, "")
	}
	s.dropEndedStandbys(ctx, places, first)
	s.readEvidence(ctx, places)
	if len(places) == 0 || s.Newest.LastTID == 0 {
		return nil
	}
	s.LastTime = s.Newest.LastTID.Time()
	if slices.ContainsFunc(s.Copies, func(c Copy) bool { return c.LastTID < s.Newest.LastTID }) {
		s.countEntries(ctx, repository.ReadLog(places[0].Source))
		s.dateRemoved(ctx, places)
	}
	return ctx.Err()
}

// countEntries is countMissing by the entries of a log. It counts back to a full, or to the last that newestFirst
// returns: a copy may lack more.
func (s *Status) countEntries(ctx context.Context, log *history.Log) {
	for r := range newestFirst(ctx, log, s.Newest) {
		d, missing := r.Data, false
		for i := range s.Copies {
			c := &s.Copies[i]
			if c.LastTID == 0 || c.LastTID >= d.LastTID {
				continue
			}
			missing = true
			since := r.Created
			if r.Kind == history.Delta {
				c.Missing, c.Bytes = c.Missing+d.Transactions, c.Bytes+d.Position-d.Start
				since = earlier(since, d.Begins().Time()) // later is a time of a clock that was ahead
			}
			if c.Since.IsZero() || since.Before(c.Since) {
				c.Since = since
			}
		}
		if !missing || r.Kind == history.Full {
			return
		}
	}
}

// countedEntries is the number of entries that newestFirst reads at most: a standby that is no more lacks them all.
const countedEntries = 500

// newestFirst returns the increments of a log from newest back. It ends at the begin of the epoch, and before an entry
// that cannot be read: it may be damaged, or removed by retention.
func newestFirst(ctx context.Context, log *history.Log, newest repository.Boundary) iter.Seq[history.Record] {
	var names []history.Name
	for n := newest.Entry.Name; n.Number > 0 && len(names) < countedEntries; n.Number-- {
		names = append(names, n)
	}
	return func(yield func(history.Record) bool) {
		for r := range log.Entries(ctx, names) {
			if r.Err != nil || r.Record.Data == nil || !yield(r.Record) {
				return
			}
		}
	}
}
