package monitor

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// compareSource compares the state with the source, and counts what is pending.
func (s *Status) compareSource(ctx context.Context, p Place, st node.State) error {
	src := p.Source
	v, sight := standby.Look(ctx, src, st)
	if sight.Known {
		if p.Local != "" {
			s.readRuns(ctx, p, hints.Remembered[2:]...)
		}
		c := Copy{Where: src.String(), followed: true}
		if err := s.measure(ctx, &c, p, sight.Line().At); err != nil {
			return err
		}
		if c.unlogged == noIncrement { // a standby cannot back up; its condition shows whether it can follow
			c.setProblem("", fault.Step{})
		}
		s.readRecords(ctx, &c, p, false)
		s.readHolds(ctx, p.Source)
		s.Copies = append(s.Copies, c)
		s.sampleStandbyBlobs(ctx, src, st)
	}
	s.Newest = st.Applied.Boundary
	err := cmp.Or(standby.Unlogged(ctx, src, v, st), standby.Refusal(v, st))
	if len(sight.Epochs) > 0 {
		if failed := s.count(ctx, src, v, sight, st); failed != nil {
			err = node.Unreadable(failed)
		}
	}
	s.standStandby(v, sight, st)
	switch {
	case err != nil:
		s.set(conditionOf(err))
	case st.Promoting != nil:
		s.set(newCondition(conditionPromoting, "a promotion is running or was interrupted: "+v.Text(),
			fault.Stepf("if no promotion is running, finish the interrupted one: %s\n"+
				"to let watch finish it instead, start %s", fault.Run("promote"), fault.Run("watch"))))
	case (s.Pending > 0 || !s.BehindSince.IsZero()) && slices.Contains([]string{"", node.ConditionCurrent},
		s.Condition.Name):
		// A full disk does not take the state of a watch that fails. The source does.
		told, err := repository.ReadStandbyStatus(ctx, src, st.Node)
		if err == nil && told.Condition == node.ConditionFailed && told.Boundary == st.Applied.Boundary {
			s.Condition = node.Condition{Name: told.Condition, Message: told.Message, Since: told.Updated,
				Next: "check the disk (free space, permissions, errors), then start watch if it is not running"}
			break
		}
		s.Condition = node.Condition{Name: node.ConditionBehind, Message: v.Text(), Since: s.BehindSince}
		if s.Pending == 0 {
			s.Condition.Message = s.Unapplied()
		}
	}
	return nil
}

// count finds the newest increment of the source, and counts the entries from the one that is to be applied next.
func (s *Status) count(ctx context.Context, src backend.Source, v history.Verdict, sight history.Sight,
	st node.State) error {
	log := repository.ReadLog(src)
	head := sight.Line().At
	newest, ok, err := log.NewestIncrement(ctx, head)
	if err != nil {
		return err
	}
	if ok && newest.Compare(st.Applied.Entry.Name) > 0 {
		s.Newest = repository.Boundary{Entry: newest.Ref(), Boundary: newest.Data.Boundary}
	}
	if v.Step != history.ApplyNext && v.Step != history.ApplyFull {
		if ok && standby.Refusal(v, st) == nil {
			s.countJournal(ctx, src, head, newest, st)
			return repository.RefuseLaterJournals(ctx, src, head.Name)
		}
		return nil
	}
	if next, err := log.Read(ctx, v.Entry.Name); err == nil {
		s.BehindSince = behindSince(ctx, src, next, head, st.Applied.Boundary)
	}
	s.Pending = 0
	for first := v.Entry.Name; first.Epoch <= head.Epoch; first = (history.Name{Epoch: first.Epoch + 1}) {
		last, on, open := sight.End(first.Epoch)
		if open {
			last = head
		}
		if on {
			s.Pending += log.Count(ctx, history.Range{First: first, Last: last.Name})
		}
	}
	s.PendingBytes = s.Newest.Position
	if newest.Data == nil || newest.Data.Chain.Compare(st.Applied.Entry.Name) <= 0 { // no full is among them
		s.PendingBytes -= st.Applied.Position
	}
	return nil
}

// Follows reports whether a standby can apply what its repository has. Otherwise Pending does not tell how much that
// is.
func (s Status) Follows() bool {
	return slices.Contains([]string{"", node.ConditionCurrent, node.ConditionBehind}, s.Condition.Name)
}
