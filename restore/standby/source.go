package standby

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/node"
)

// source reads the log of the repository that is followed, and remembers what the last look found.
type source struct {
	place    backend.Place // nil: none
	observer Observer
	logger   *slog.Logger
	now      func() time.Time

	log    *history.Log // opened anew for each look; nil before the first
	hint   history.Hint // of the last look
	listed time.Time    // when the hint was taken from a listing
	// lineage is the lineage that the last look found, "" for none. No status is written to the repository of another
	// database, nor to an empty mount point.
	lineage string
}

// has reports whether there is a source with a trait.
func (s *source) has(trait backend.Abilities) bool {
	return s.place != nil && backend.AbilitiesOf(s.place).Has(trait)
}

// listEvery is the longest time between two listings of the log. Probes of the next number find everything but a full
// that came across a hole: what lies between was removed, or cannot be sent.
const listEvery = 10 * time.Minute

// look reads what is new in the log of the source. If the repository was migrated, it updates the applied entry
// in st.
func (s *source) look(ctx context.Context, st *node.State) history.Sight {
	s.observer.Polling()
	s.log = repository.WriteLog(s.place, s.logger)
	if now := s.now(); now.Sub(s.listed).Abs() >= s.pace(listEvery, repository.ListEvery) {
		s.hint = s.listAnew(ctx, st.Line())
		s.listed = now
	}
	sight := s.log.Sight(ctx, st.Line(), s.hint)
	isGone := sight.Here == history.Other || sight.Here == history.Absent && legacy.IsContinued(s.place)
	if sight.Known && (st.Locate(ctx, s.place) || isGone && st.Relocate(ctx, s.place)) {
		sight = s.log.Sight(ctx, st.Line(), s.hint)
	}
	if sight.Known {
		s.hint = sight.Hint()
	}
	s.lineage = sight.Lineage
	return sight
}

// listAnew returns a hint that comes from a listing. A bucket is not asked for the entries that this node has
// applied or seen. For any other source, and after a failure, the hint is zero, so that the caller lists the log.
func (s *source) listAnew(ctx context.Context, line history.Line) history.Hint {
	if !s.has(backend.StoresObjects) || line.At == (history.Ref{}) {
		return history.Hint{}
	}
	short := catalog.ShortLog(s.place, append(catalog.EndsOf(line), catalog.HeadsOf(s.hint)...))
	return repository.ReadLog(short).Sight(ctx, line, history.Hint{}).Hint()
}

// lookEvery is the longest time between two whole looks at a log that has nothing new.
const lookEvery = time.Minute

// quiet is a standby that has everything, and how its source is asked for news: with one read of the name that the
// next entry will have. That name is absent as well from an empty mount point, so that the whole log is looked at once
// a minute.
type quiet struct {
	next history.Name // zero: the standby has not everything
	seen time.Time    // when the whole log was looked at
}

// still reports whether the next entry does not exist yet.
func (s *source) still(ctx context.Context, q quiet) bool {
	isDue := time.Since(q.seen) >= s.pace(lookEvery, bucketLookEvery)
	if q.next == (history.Name{}) || isDue || legacy.IsContinued(s.place) {
		return false
	}
	s.observer.Polling()
	_, err := s.log.Read(ctx, q.next)
	if !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	s.observer.Listed(nil)
	return true
}

// tell notifies the observer of what the source has.
func (s *source) tell(ctx context.Context, v history.Verdict, sight history.Sight) {
	if !sight.Known {
		return
	}
	if v.Step != history.ApplyNext && v.Step != history.ApplyFull {
		s.observer.Listed(nil)
		return
	}
	newest := sight.Line().At
	if r, ok, err := s.log.NewestIncrement(ctx, newest); ok && err == nil {
		s.observer.Listed(&r)
	}
}

// read reads an entry that the log has shown.
func (s *source) read(ctx context.Context, name history.Name) (history.Record, error) {
	r, err := s.log.Read(ctx, name)
	return r, unreadable(ctx, err)
}

// mostAtOnce bounds the entries of one replay: the numbers before a migrated full are millions.
const mostAtOnce = 1 << 16

// entries yields the entries from name to last, in one epoch, each with the result of fetch. Other goroutines read
// ahead.
func (s *source) entries(ctx context.Context, name, last history.Name) iter.Seq2[history.Reading, segment] {
	names := []history.Name{name}
	for ; name.Number < last.Number && len(names) < mostAtOnce; name = names[len(names)-1] {
		names = append(names, name.Next())
	}
	return streams.Ahead(ctx, s.log.Entries(ctx, names), repository.FetchAhead, s.fetch)
}

// fetch reads the delta of an entry ahead. Any other entry gives the zero segment.
func (s *source) fetch(ctx context.Context, e history.Reading) segment {
	if e.Err != nil || e.Record.Kind != history.Delta {
		return segment{}
	}
	return segmentOf(ctx, s.place, incrementOf(e.Record))
}

// mustFollow returns an error unless the entry e is the successor of the entry at, by its hash.
func (s *source) mustFollow(ctx context.Context, e history.Reading, at history.Ref) error {
	before, err := s.log.Before(ctx, e.Record.Entry)
	if err != nil {
		return unreadable(ctx, err)
	}
	if before != at {
		return unusable(fault.New(fault.Corrupt, "%s: %s does not follow %s, which was applied last", s.place,
			e.Name, at.Name).
			Remedy("to list the entries that do not belong together: %s", fault.Run("verify", "-r", s.place)))
	}
	return nil
}

// zeros returns the entries of number 0 that led to r. Entries before the first that the log has come from own, the
// list of this node.
func (s *source) zeros(ctx context.Context, r history.Record, own history.Zeros) (history.Zeros, error) {
	zeros, err := s.log.Zeros(ctx, r.Ref())
	if err == nil && len(zeros) == 0 {
		err = fs.ErrNotExist
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, unusable(fault.New(fault.Gap, "%s: cannot read the entry that began epoch %d",
			s.place, r.Epoch).Because(err).Remedy("ship again from the master"))
	}
	if i := slices.IndexFunc(own, func(e *history.Entry) bool { return e.Ref() == zeros[0].Ref() }); i > 0 {
		zeros = slices.Concat(own[:i], zeros)
	}
	return zeros, nil
}
