package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/legacy"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/node"
)

// unusableError is the fault of an increment or of the log, not of this node: a promotion does without it.
type unusableError struct{ err error }

func (e *unusableError) Error() string { return e.err.Error() }
func (e *unusableError) Unwrap() error { return e.err }

// unusable returns the fault as one that leaves Data.fs unchanged.
func unusable(err *fault.Error) error { return &unusableError{err.Keeping(unapplied)} }

// unapplied is true also of a run that has applied the increments before.
const unapplied = "Data.fs is unchanged since the last good increment"

// listEvery is the longest time between two listings of the log. Probes of the next number find everything but a full
// that came across a hole: what lies between was removed, or cannot be sent.
const listEvery = 10 * time.Minute

// look reads what is new in the log of the source.
func (s *follower) look(ctx context.Context) history.Sight {
	s.o.Polling()
	s.log = repository.WriteLog(s.src, s.logger)
	if now := s.now(); now.Sub(s.listed).Abs() >= s.pace(listEvery, repository.ListEvery) {
		s.hint, s.listed = history.Hint{}, now
	}
	sight := s.log.Sight(ctx, s.state.Line(), s.hint)
	isGone := sight.Here == history.Other || sight.Here == history.Absent && legacy.IsContinued(s.src)
	if sight.Known && (s.state.Locate(ctx, s.src) || isGone && s.state.Relocate(ctx, s.src)) {
		sight = s.log.Sight(ctx, s.state.Line(), s.hint)
	}
	if sight.Known {
		s.hint = sight.Hint()
	}
	s.lineage = sight.Lineage
	return sight
}

// view is what the judge is asked with. Once the promoted entry is in the state nothing more is applied: the entry
// says where the node stands.
func (s *follower) view(log history.Sight) history.View {
	p := s.state.Promoting
	return history.View{Node: s.state.View(s.acceptance), Log: log, NoDrain: s.noDrain || p != nil && p.Entry != nil}
}

// catchUp does what the judge says, step by step, until there is nothing left to do, or the node is the master.
func (s *follower) catchUp(ctx context.Context) error {
	for s.state.Role != node.Promoted {
		sight := s.look(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		v := history.Judge(history.Watch, s.view(sight))
		s.tell(ctx, v, sight)
		if v.Step == history.Stop {
			if err := cmp.Or(Unlogged(ctx, s.src, v, s.state), Refusal(v, s.state)); err != nil {
				return err
			}
			s.single = false
			return s.examineBlobs(ctx)
		}
		if v.Step == history.CreateTaken {
			if err := s.examineBlobs(ctx); err != nil {
				return err
			}
			if _, unfit := s.accepting(ctx); unfit != nil {
				return nil // its status has the reason, and the master withdraws the offer
			}
		}
		if err := s.step(ctx, v, sight); err != nil {
			return err
		}
	}
	return nil
}

// prepare makes Data.fs what its state claims. It adopts a Data.fs without a state.
func (s *follower) prepare(ctx context.Context) error {
	if s.state.Next != nil {
		if err := s.resume(ctx); err != nil {
			return err
		}
	}
	if s.src != nil && s.file != nil && s.state.Applied.Position == 0 && s.found == 0 {
		return s.adopt(ctx)
	}
	return s.unchanged()
}

// tell notifies the observer of what the source has.
func (s *follower) tell(ctx context.Context, v history.Verdict, sight history.Sight) {
	if !sight.Known {
		return
	}
	if v.Step != history.ApplyNext && v.Step != history.ApplyFull {
		s.o.Listed(nil)
		return
	}
	newest := sight.Line().At
	if r, ok, err := s.log.NewestIncrement(ctx, newest); ok && err == nil {
		s.o.Listed(&r)
	}
}

// step does the one step of a verdict. Each is one durable write, or several of which the state knows.
func (s *follower) step(ctx context.Context, v history.Verdict, sight history.Sight) error {
	switch v.Step {
	case history.ApplyNext:
		last, _, _ := sight.End(v.Entry.Epoch)
		err := s.applyNext(ctx, v.Entry.Name, last.Name)
		_, unusable := errors.AsType[*unusableError](err)
		if unusable && node.ConditionOf(err).Name != node.ConditionNoSource && s.applyPast(ctx, sight) {
			return nil
		}
		return err
	case history.ApplyFull:
		return s.applyFull(ctx, v.Entry.Name)
	case history.CreateTaken:
		return s.closeEpoch(ctx, history.Taken, v, sight)
	case history.CreateClosed:
		return s.closeEpoch(ctx, history.Closed, v, sight)
	case history.CreatePromoted:
		return s.beginEpoch(ctx, v, sight)
	case history.RecordPromoted:
		return s.recordPromoted(ctx, v, func() node.PromotionReport { return node.PromotionReport{} })
	case history.RecordStandby:
		return s.recordStandby(v)
	}
	return incremental.Refusal(v)
}

// read reads an entry that the log has shown.
func (s *follower) read(ctx context.Context, name history.Name) (history.Record, error) {
	r, err := s.log.Read(ctx, name)
	return r, unreadable(ctx, err)
}

// unreadable returns the error of reading an entry that the log has shown, or of ctx.
func unreadable(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, fault.Corrupt), errors.Is(err, fault.Diverged):
		return &unusableError{err}
	case err != nil: // also when it is gone since: the next look finds out
		return &unusableError{node.Unreadable(err)}
	}
	return nil
}

// mostAtOnce bounds the entries of one applyNext: the numbers before a migrated full are millions.
const mostAtOnce = 1 << 16

// applyNext applies the entry of a name, and those behind it up to last, in the same epoch: they need
// no further judgement, as each names the hash of the one before.
func (s *follower) applyNext(ctx context.Context, name, last history.Name) error {
	names := []history.Name{name}
	for ; name.Number < last.Number && len(names) < mostAtOnce; name = names[len(names)-1] {
		names = append(names, name.Next())
	}
	var st step
	var err error
	before := s.state.Applied.Entry
	for e, delta := range streams.Ahead(ctx, s.log.Entries(ctx, names), repository.FetchAhead, s.fetch) {
		var more bool
		if more, err = s.take(ctx, &st, e, delta); !more || err != nil {
			break
		}
	}
	if failed := s.append(ctx, &st); failed != nil { // what is verified is applied, whatever ended the loop
		return failed
	}
	if errors.Is(err, fs.ErrNotExist) && s.state.Applied.Entry != before { // the judge knows the way past a hole
		return nil
	}
	return err
}

// fetch reads the delta of an entry ahead. Any other entry gives the zero segment.
func (s *follower) fetch(ctx context.Context, e history.Reading) segment {
	if e.Err != nil || e.Record.Kind != history.Delta {
		return segment{}
	}
	return segmentOf(ctx, s.src, incrementOf(e.Record))
}

// take lets the increment of an entry join the step, or applies the step and then the entry. more is false when
// nothing can follow the entry.
func (s *follower) take(ctx context.Context, st *step, e history.Reading, delta segment) (more bool, err error) {
	r := e.Record
	if err := unreadable(ctx, e.Err); err != nil || r.Kind.Closes() {
		return false, err
	}
	before, err := s.log.Before(ctx, r.Entry)
	if err != nil {
		return false, unreadable(ctx, err)
	}
	if at := st.end(s.state.Applied).Entry; before != at {
		return false, unusable(fault.New(fault.Corrupt, "%s: %s does not follow %s, which was applied last", s.src,
			e.Name, at.Name).
			Remedy("to list the entries that do not belong together: %s", fault.Run("verify", "-r", s.src)))
	}
	if r.Kind == history.Delta {
		return true, s.join(ctx, st, delta)
	}
	if err := s.append(ctx, st); err != nil {
		return false, err
	}
	return true, s.apply(ctx, r)
}

// applyPast applies the newest full when the next increment cannot be applied, and reports whether that was possible.
// A full has everything that was before it, or it is refused.
func (s *follower) applyPast(ctx context.Context, sight history.Sight) bool {
	newest, ok, err := s.log.NewestIncrement(ctx, sight.Line().At)
	if err != nil || !ok || newest.Data.Chain.Compare(s.state.Applied.Entry.Next()) <= 0 {
		return false
	}
	if err := s.applyFull(ctx, newest.Data.Chain); err != nil {
		s.logger.Info("cannot skip the increment with a later full backup",
			"data", s.data, "increment", newest.Data.Chain, "err", err)
		return false
	}
	s.logger.Warn("an increment cannot be applied; applied a later full backup instead", "data", s.data, "increment",
		newest.Data.Chain)
	return true
}

func (s *follower) applyFull(ctx context.Context, name history.Name) error {
	full, err := s.read(ctx, name)
	if err != nil {
		return err
	}
	if full.Kind != history.Full { // it closed the epoch here, before the full had arrived
		return unusable(fault.New(fault.Gap, "%s: %s is not a full backup", s.src, name).
			Remedy("make a full backup on the master and ship it: zodbrepl backup --full"))
	}
	return s.apply(ctx, full)
}

// apply replaces Data.fs by a full. An entry without data only moves the state.
func (s *follower) apply(ctx context.Context, r history.Record) error {
	if r.Data == nil {
		if r.Kind == history.Promoted { // its node had the journal up to there, and may be lost before its next delta
			at := r.Promotion.Boundary.Position
			if _, err := s.applyJournalTo(ctx, at); err != nil {
				return err
			}
			if err := s.hasNoMoreThan(r.Entry); err != nil {
				return err
			}
		}
		st := s.state
		if st.Applied.Entry = r.Ref(); r.Number == 0 {
			st.Zeros = append(slices.Clip(st.Led()), r.Entry)
		}
		return s.setState(st)
	}
	if err := s.beforeReplay(ctx); err != nil {
		return err
	}
	inc := incrementOf(r)
	lease := repository.NewLease(s.src, inc) // a new standby has no status that retains the chain
	defer lease.Release()
	err := s.rebuild(ctx, inc)
	if pruned := lease.Explain(ctx, err); errors.Is(pruned, repository.ErrPruned) {
		return unusable(fault.New(nil, "").Because(pruned).
			Remedy("no repair is needed: the next check of watch continues with the newest full backup"))
	}
	return err
}

// rebuild replaces Data.fs by a full.
func (s *follower) rebuild(ctx context.Context, full repository.Increment) (err error) {
	own, isOwn := s.fromOwn(ctx, full)
	seg := segmentOf(ctx, s.src, own)
	if seg.Zeros, err = s.zeros(ctx, *full.Entry); err != nil {
		return err
	}
	for _, z := range seg.Zeros {
		// The judge cannot compare numbers with a fork point that the log no longer has.
		at := s.state.Applied
		if z.Kind == history.Promoted && z.Previous.IsLocator() && z.Previous.Epoch == at.Entry.Epoch &&
			at.LastTID > z.Promotion.Boundary.LastTID {
			return s.diverged(fmt.Sprintf("it has transactions after %s, which %s did not have when it was promoted",
				z.Promotion.Boundary.LastTID, z.Host))
		}
	}
	if isOwn {
		return s.replaceFromOwn(ctx, seg, full)
	}
	return s.replace(ctx, seg)
}

// hasNoMoreThan refuses a Data.fs for which a journal has brought more than that host had which an entry promoted.
func (s *follower) hasNoMoreThan(promoted *history.Entry) error {
	at := promoted.Promotion.Boundary.Position
	if s.ownTail || s.state.Applied.Position <= at {
		return nil
	}
	return s.diverged(fmt.Sprintf("it has transactions from a journal after position %d, which %s did not have when "+
		"it was promoted", at, promoted.Host))
}

// leadsOn reports an error if one of the promotions that are not applied yet left behind what this node has.
func (s *follower) leadsOn(ctx context.Context, sight history.Sight) error {
	zeros, err := s.log.Zeros(ctx, sight.Line().At)
	if err != nil {
		return nil // the next step finds out
	}
	for _, z := range zeros {
		if z.Kind == history.Promoted && z.Epoch > s.state.Applied.Entry.Epoch {
			if err := s.hasNoMoreThan(z); err != nil {
				return err
			}
		}
	}
	return nil
}

// beforeReplay is mayReplay for increments, of which the operator may be asked.
func (s *follower) beforeReplay(ctx context.Context) error {
	if err := s.mayReplay(ctx); err != nil || s.before == nil {
		return err
	}
	return s.before(ctx)
}

// mayReplay refuses when this host may not follow, or another process has written to Data.fs.
func (s *follower) mayReplay(ctx context.Context) error {
	if err := s.allowed(ctx); err != nil {
		return err
	}
	return s.unchanged()
}

// zeros returns the entries of number 0 that led to one. Those before the first that the log has are the node's own.
func (s *follower) zeros(ctx context.Context, r history.Record) (history.Zeros, error) {
	zeros, err := s.log.Zeros(ctx, r.Ref())
	if err == nil && len(zeros) == 0 {
		err = fs.ErrNotExist
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, unusable(fault.New(fault.Gap, "%s: cannot read the entry that began epoch %d",
			s.src, r.Epoch).Because(err).Remedy("ship again from the master"))
	}
	own := s.state.Led()
	if i := slices.IndexFunc(own, func(e *history.Entry) bool { return e.Ref() == zeros[0].Ref() }); i > 0 {
		zeros = slices.Concat(own[:i], zeros)
	}
	return zeros, nil
}
