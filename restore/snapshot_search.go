package restore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
)

// chainSearch is one call of Snapshots. It reads the chains of all copies in one order, the newest first: after a
// failover and back, the chains of two copies alternate.
type chainSearch struct {
	SnapshotOptions
	use func(*Snapshot) (more bool, err error)

	own       *recovery        // of Source
	chosen    repository.Stamp // the chain of the moment; "": Source has none
	queue     []queuedChain
	hasOthers bool // the queue has got the chains of the other copies
	isDone    bool // use has returned false or an error
}

// queuedChain is a chain with the recovery that reads its copy.
type queuedChain struct {
	repository.Chain
	from *recovery
}

// lastEntry returns the name of the newest entry of the chain, zero if it has none.
func (c queuedChain) lastEntry() history.Name {
	for _, inc := range slices.Backward(c.Increments) {
		if inc.Entry != nil {
			return inc.Entry.Name
		}
	}
	return history.Name{}
}

func (s *chainSearch) recoveryOf(source backend.Source) *recovery {
	return newRecovery(RecoverOptions{Source: source, At: s.At, Jobs: s.Jobs, Log: s.Log, Progress: s.Progress},
		s.Scratch)
}

func (s *chainSearch) run(ctx context.Context) error {
	if s.Source == nil {
		return s.readQueue(ctx)
	}

	s.own = s.recoveryOf(s.Source)
	if err := s.own.choose(ctx); err != nil {
		return s.withoutOwn(ctx, err)
	}

	s.chosen = s.own.chain[0].Stamp
	chains := s.own.catalog.Chains
	i := slices.IndexFunc(chains, func(c repository.Chain) bool { return c.Stamp == s.chosen })
	if s.Earlier && i >= 0 {
		s.enqueue(s.own, chains[:i])
	} else if s.At.TID == 0 {
		s.enqueue(s.own, chains[:len(chains)-1])
	}

	if err := s.read(ctx, s.own); err != nil {
		return err
	}
	return s.readQueue(ctx)
}

// withoutOwn continues from a Data.fs in the other copies, after Source has failed.
func (s *chainSearch) withoutOwn(ctx context.Context, failure error) error {
	if s.Beside == nil || s.Others == nil {
		return failure
	}
	if err := s.readQueue(ctx); err != nil || !s.isDone {
		return cmp.Or(err, failure)
	}
	if !errors.Is(failure, ErrMomentMissing) {
		s.Others.Failed(s.Source, failure)
	}
	return nil
}

// enqueue merges the chains of a copy, which begin with the oldest, into the queue. Of two copies of one chain,
// the one with the later entry comes first, or else the one that was there.
func (s *chainSearch) enqueue(from *recovery, chains []repository.Chain) {
	next := 0
	for _, chain := range slices.Backward(chains) {
		c := queuedChain{chain, from}
		for ; next < len(s.queue); next++ {
			queued := s.queue[next]
			if cmp.Or(cmp.Compare(c.Stamp, queued.Stamp), c.lastEntry().Compare(queued.lastEntry())) > 0 {
				break
			}
		}
		s.queue = slices.Insert(s.queue, next, c)
		next++
	}
}

// enqueueOthers reads the catalogs of the other copies, once.
func (s *chainSearch) enqueueOthers(ctx context.Context) {
	if s.Others == nil || s.hasOthers || s.isDone {
		return
	}
	s.hasOthers = true

	isAfterMoment := func(c repository.Chain) bool { return s.At.TID != 0 && s.chosen != "" && c.Stamp > s.chosen }
	for _, source := range s.Others.Open(ctx, s.Source) {
		r := s.recoveryOf(source)
		r.At = Moment{}
		if err := r.choose(ctx); err == nil {
			s.enqueue(r, slices.DeleteFunc(slices.Clone(r.catalog.Chains), isAfterMoment))
		} else if !errors.Is(err, ErrMomentMissing) {
			s.Others.Failed(source, err)
		}
	}
}

// readQueue reads chains until use has enough. It continues after a failure of another copy than Source.
func (s *chainSearch) readQueue(ctx context.Context) error {
	s.enqueueOthers(ctx)
	s.announce()
	for len(s.queue) > 0 && !s.isDone {
		c := s.queue[0]
		s.queue = s.queue[1:]
		if s.Seen.has(c.Last()) {
			continue
		}

		whole, err := c.from.catalog.Whole(ctx, c.Chain)
		if err == nil {
			c.from.chain, c.from.increments = whole.Increments, whole.Increments
			err = s.read(ctx, c.from)
		}
		if err == nil {
			continue
		}
		if c.from == s.own || s.isDone || ctx.Err() != nil {
			return err
		}

		s.Others.Failed(c.from.Source, err)
		if !fault.IsDamage(err) { // each further chain would fail too, perhaps after a timeout
			s.queue = slices.DeleteFunc(s.queue, func(other queuedChain) bool { return other.from == c.from })
		}
	}
	return nil
}

// announce tells how much of the queue is still to be read. A chain that several copies have counts once.
func (s *chainSearch) announce() {
	if s.isDone || s.AnnounceSearch == nil {
		return
	}

	sizes, total := map[repository.Stamp]int64{}, int64(0)
	for _, c := range s.queue {
		isKnown := s.Seen.has(c.Last()) || s.Beside != nil && continues(s.Beside, c.Increments)
		if more := c.Last().End - sizes[c.Stamp]; more > 0 && !isKnown {
			sizes[c.Stamp], total = c.Last().End, total+more
		}
	}
	if len(sizes) > 0 {
		s.AnnounceSearch(len(sizes), total)
	}
}

// read calls use with the increments of a recovery, unless it has had their transactions.
func (s *chainSearch) read(ctx context.Context, r *recovery) error {
	if s.Beside != nil && continues(s.Beside, r.increments) {
		s.Seen.add(r.increments...)
		return nil
	}
	if s.Seen.has(r.increments[len(r.increments)-1]) {
		return nil
	}

	return r.snapshot(ctx, s.SnapshotOptions, func(snapshot *Snapshot) error {
		more, err := s.use(snapshot)
		s.isDone = !more || err != nil
		if err != nil {
			return err
		}

		s.Seen.add(r.increments...)
		s.enqueueOthers(ctx)
		for _, c := range s.queue {
			mayHaveMore := c.from != r && catalog.IsJournal(c.Last())
			if !mayHaveMore && continues(snapshot.File, c.Increments) {
				s.Seen.add(c.Last())
			}
		}
		return nil
	})
}
