package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// findForeign finds the repositories that hold another database than Data.fs: no transaction is in both, and this host
// and path have written nothing there, so Data.fs was not replaced by a new one. Nothing else that is said about such
// a repository is true, least of all a way to recover Data.fs from it.
func (s *Status) findForeign(ctx context.Context, f *filestorage.File) error {
	for i := range s.Copies {
		c := &s.Copies[i]
		refused := s.Condition.Name == node.ConditionRefused && s.isCondition(*c)
		if c.place == nil || !c.apart && !refused {
			continue
		}
		m, err := node.OfMaster(ctx, s.Data, repository.ReadLog(c.place))
		if err != nil || m.Last.Entry != nil {
			continue // the problem is what it is
		}
		repo, err := repository.Open(ctx, c.place)
		if err != nil {
			continue
		}
		shares, err := repo.Shares(ctx, f, slog.New(slog.DiscardHandler))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil || shares {
			continue
		}
		another := conditionOf(repository.AnotherDatabase(s.Data, c.Where))
		if s.isCondition(*c) {
			s.replace(another)
		}
		c.setProblem(another.Message, another.step)
	}
	return nil
}

// findApart finds the copies that Data.fs does not continue, by the judge of backup: it was replaced or went back. The
// copies were read before it.
func (s *Status) findApart(ctx context.Context, f *filestorage.File, last filestorage.Transaction) error {
	end := int64(filestorage.MagicSize)
	if last.TID != 0 {
		end = last.End()
	}
	var wentBack condition
	refusal := s.recorded(finding.LostTransactions) // a pack since then explains nothing
	sharesNothing := refusal.Kind != "" && refusal.TID == 0
	superseded := s.Condition.Name == node.ConditionSuperseded
	for i := range s.Copies { // a repository comes before the standbys that follow it
		c := &s.Copies[i]
		newest := max(c.LastTID, c.journaled)
		if newest == 0 {
			continue
		}
		has, packed, err := repository.KeepsBefore(ctx, f, end, newest)
		if err != nil {
			return err
		}
		if has && newest == refusal.TID && c.Where == refusal.Repository {
			c.regained = newest
			s.Findings = slices.DeleteFunc(s.Findings, func(f RecordedFinding) bool { return f == refusal })
		}
		c.apart = !has && (!packed || newest == refusal.TID || sharesNothing) ||
			superseded && c.newest.Entry.Epoch > s.Epoch
		if !c.apart || c.Problem != "" {
			continue
		}
		other := s.rival
		if superseded {
			other = s.condition()
		}
		if other.Name != "" { // what is missing may be the commits of another master
			c.setProblem(other.Message, other.step)
			continue
		}
		if wentBack.Name == "" && !c.Standby {
			if packed && sharesNothing { // nothing is known to be lost
				wentBack = newCondition(node.ConditionDiverged, refusal.Problem, fault.NextStep(refusal.Err()))
			} else {
				wentBack, c.lost = conditionOf(repository.WentBack(s.Data, c.Where, s.blobs, newest)), newest
			}
			if s.Condition.Next == "" {
				s.replace(wentBack)
			}
		}
		if c.setProblem(wentBack.Message, wentBack.step); wentBack.Name == "" {
			c.setProblem(fmt.Sprintf("the standby has transaction %s, which is missing from %s and was not removed "+
				"by a pack", newest, s.Data), fault.Text("run zodbrepl status on the standby"))
		}
	}
	return s.findForeign(ctx, f)
}

// countMissing walks back through Data.fs from its last transaction, and counts for each copy the transactions that it
// lacks. A copy that has nothing, or is of another Data.fs, is not counted. asked was the last transaction before the
// copies were read: a copy may have got each later one meanwhile.
func (s *Status) countMissing(f *filestorage.File, last filestorage.Transaction, asked filestorage.TID) error {
	if last.TID == 0 {
		return nil
	}
	for t, err := range f.Backwards(last.End()) {
		if err != nil {
			return err
		}
		if t.TID > asked {
			continue
		}
		missing := false
		for i := range s.Copies {
			if c := &s.Copies[i]; c.isCounted() && t.TID > c.LastTID {
				c.Missing, c.Bytes, c.Since = c.Missing+1, c.Bytes+t.End()-t.Pos, t.TID.Time()
				missing = true
			}
		}
		if !missing {
			return nil
		}
	}
	return nil
}
