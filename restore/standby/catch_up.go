package standby

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// catchUp does what the judge says, step by step, until there is nothing left to do, or the node is the master.
func (s *follower) catchUp(ctx context.Context) error {
	for s.state.current.Role != node.Promoted {
		sight := s.source.look(ctx, &s.state.current)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		v := history.Judge(history.Watch, s.view(ctx, sight))
		s.source.tell(ctx, v, sight)
		if v.Step == history.Stop {
			if err := cmp.Or(Unlogged(ctx, s.src, v, s.state.current), Refusal(v, s.state.current)); err != nil {
				return err
			}
			s.single = false
			return s.blobs.examine(ctx, s.state, s.source.log)
		}
		if v.Step == history.CreateTaken {
			if err := s.blobs.examine(ctx, s.state, s.source.log); err != nil {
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

// view is what the judge is asked with. Once the promoted entry is in the state nothing more is applied: the entry
// says where the node stands.
func (s *follower) view(ctx context.Context, log history.Sight) history.View {
	p := s.state.current.Promoting
	noDrain := s.noDrain || p != nil && p.Entry != nil
	return history.View{Node: s.state.current.View(ctx, s.acceptance), Log: log, NoDrain: noDrain}
}

// step does the one step of a verdict. Each is one durable write, or several of which the state knows.
func (s *follower) step(ctx context.Context, v history.Verdict, sight history.Sight) error {
	switch v.Step {
	case history.ApplyNext:
		s.state.noteRollback(ctx, s.source.log, sight.Line().At)
		last, _, _ := sight.End(v.Entry.Epoch)
		err := s.replay(ctx, v.Entry.Name, last.Name)
		_, unusable := errors.AsType[*unusableError](err)
		if unusable && node.ConditionOf(err).Name != node.ConditionNoSource && s.applyPast(ctx, sight) {
			return nil
		}
		return err
	case history.ApplyFull:
		s.state.noteRollback(ctx, s.source.log, sight.Line().At)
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
		return s.recordStandby(ctx, v)
	}
	return incremental.Refusal(v)
}

// applyPast applies the newest full when the next increment cannot be applied, and reports whether that was possible.
// A full has everything that was before it, or it is refused.
func (s *follower) applyPast(ctx context.Context, sight history.Sight) bool {
	newest, ok, err := s.source.log.NewestIncrement(ctx, sight.Line().At)
	if err != nil || !ok || newest.Data.Chain.Compare(s.state.current.Applied.Entry.Next()) <= 0 {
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
	full, err := s.source.read(ctx, name)
	if err != nil {
		return err
	}
	if full.Kind != history.Full { // it closed the epoch here, before the full had arrived
		return unusable(fault.New(fault.Gap, "%s: %s is not a full backup", s.src, name).
			Remedy("make a full backup on the master and ship it: zodbrepl backup --full"))
	}
	return s.apply(ctx, full)
}
