package standby

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
)

// replay applies the entries from first to last, in one epoch. They need no further judgement, as each has the hash of
// the entry before. Deltas are verified one by one, and appended in steps.
func (s *follower) replay(ctx context.Context, first, last history.Name) error {
	before := s.state.current.Applied.Entry
	var pending step
	var err error
	for e, delta := range s.source.entries(ctx, first, last) {
		// The entry must continue what is applied or pending.
		if err = unreadable(ctx, e.Err); err != nil || e.Record.Kind.Closes() {
			break
		}
		end := pending.end(s.state.current.Applied)
		if err = s.source.mustFollow(ctx, e, end.Entry); err != nil {
			break
		}

		// The pending deltas go into Data.fs first, unless the entry can join them.
		isDelta := e.Record.Kind == history.Delta
		if !isDelta || !pending.takes(delta, end.Position, s.spool, s.now()) || s.single {
			if err = s.append(ctx, &pending); err != nil {
				break
			}
		}

		// A delta is verified and becomes pending. Any other entry is applied at once.
		switch {
		case isDelta && s.state.isDry:
			err = rehearsal{s}.delta(ctx, delta)
		case isDelta:
			err = s.join(ctx, &pending, delta)
		default:
			err = s.apply(ctx, e.Record)
		}
		if err != nil {
			break
		}
	}

	// The verified deltas are applied, whatever ended the loop.
	if failed := s.append(ctx, &pending); failed != nil {
		return failed
	}
	if errors.Is(err, fs.ErrNotExist) && s.state.current.Applied.Entry != before {
		return nil // the judge knows the way past a hole
	}
	return err
}

// join verifies a delta as a part of the step. Data.fs is unchanged.
func (s *follower) join(ctx context.Context, st *step, seg segment) error {
	if err := seg.mustBeginBy(st.end(s.state.current.Applied).Position); err != nil {
		return err
	}
	if st.deltas == 0 {
		if err := s.beforeReplay(ctx); err != nil {
			return err
		}
		if err := st.hash.Seed(s.local.file, seg.inc.Start); err != nil {
			return err
		}
		st.begun = s.now()
		st.spool = s.spare[:0]
	}
	return st.verify(ctx, seg, s.local, s.spool)
}

// append applies the step and empties it. What a crash leaves after each point:
//
//	verified   Data.fs and its state as before; perhaps blobs that no record names yet
//	intended   the state names the end of the step, and the last of its increments, as the next
//	writing    the same, and Data.fs may have any part of the bytes, after a power failure others in their
//	           place: the next run cuts them off
//	appended   all of the bytes are durable, and the state claims the old position: the next run cuts them
//	           off and applies them again
//	reached    the state claims the new position
func (s *follower) append(ctx context.Context, st *step) error {
	done := *st
	*st = step{}
	if done.deltas == 0 {
		return nil
	}
	blobs, err := s.blobs.bring(ctx, s.state, false, done.lists...)
	if err != nil {
		s.single = true
		return err
	}
	crashpoint.At(ctx, "verified")
	if err := s.local.unchanged(); err != nil { // reading may have taken long
		return err
	}
	if err := s.state.intend(done.last, s.now()); err != nil {
		return err
	}
	crashpoint.At(ctx, "intended")
	err = s.local.write(ctx, done)
	if done.spool != nil {
		s.spare = done.spool
	}
	crashpoint.At(ctx, "appended")
	if err == nil {
		err = s.reached(ctx, done.last, done.deltas, blobs)
	}
	if err != nil {
		// Also when only the state could not be written: it does not claim these bytes.
		return errors.Join(err, s.local.cut())
	}
	if !s.index.isLoaded() {
		return nil
	}
	// Now, so that neither a promotion nor the end of a watch has to wait for it, and also when ctx has ended.
	return s.needIndex(context.WithoutCancel(ctx))
}

// reached lets the state claim the end of the segment, which is durable in Data.fs, the last of some increments.
// blobs is the result of blobCopier.bring for them.
func (s *follower) reached(ctx context.Context, seg segment, increments int, blobs *node.Blobs) error {
	st := s.state.current
	st.Applied = *st.Next
	st.Next = nil
	st.NextTIDs = nil
	st.Applied.Time = s.now().UTC()
	written := seg.Position
	if !seg.Whole {
		written -= s.state.current.Applied.Position
	}
	if st.Blobs != nil {
		st.Blobs = blobs
	}
	if !s.wasCurrent && st.Condition.Name == node.ConditionCurrent { // of a former run: it was behind until now
		st.Condition.Since = st.Applied.Time
	}
	if err := s.state.write(st); err != nil {
		return err
	}
	level := slog.LevelInfo
	if seg.TIDs != nil { // of a journal: as often as the master commits
		level, increments = slog.LevelDebug, 0
	}
	s.applied += increments
	s.observer.Applied(st, increments, written)
	s.logger.Log(ctx, level, "applied", "data", s.data, "increment", seg.inc.File, "increments", increments,
		"position", seg.Position, "tid", seg.LastTID)
	crashpoint.At(ctx, "reached")
	return nil
}

// apply replaces Data.fs by a full. An entry without data only moves the state.
func (s *follower) apply(ctx context.Context, r history.Record) error {
	if r.Data == nil {
		if r.Kind == history.Promoted { // its node had the journal up to there, and may be lost before its next delta
			at := r.Promotion.Boundary.Position
			if _, err := s.applyJournalTo(ctx, at); err != nil {
				return err
			}
			if err := s.local.hasNoMoreThan(r.Entry); err != nil {
				return err
			}
		}
		st := s.state.current
		st.Applied.Entry = r.Ref()
		if r.Number == 0 && st.Zeros.Find(r.Ref()) == nil { // a rejoin may have listed it
			st.Zeros = append(slices.Clip(s.state.current.Led()), r.Entry)
		}
		return s.state.write(st)
	}
	if s.state.isDry {
		return rehearsal{s}.full(ctx, incrementOf(r))
	}
	if err := s.beforeReplay(ctx); err != nil {
		return err
	}
	inc := incrementOf(r)
	lease := repository.NewLease(ctx, s.src, inc) // a new standby has no status that retains the chain
	defer lease.Release()
	err := s.rebuild(ctx, inc)
	if pruned := lease.Explain(ctx, err); errors.Is(pruned, repository.ErrPruned) {
		return unusable(fault.New(nil, "").Because(pruned).
			Remedy("no repair is needed: the next check of watch continues with the newest full backup"))
	}
	return err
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
	return s.local.unchanged()
}
