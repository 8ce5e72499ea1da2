package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// findForeign finds the repositories that hold another database than Data.fs: no transaction is in both, and this host
// and path have written nothing in that lineage, so Data.fs was not replaced by a new one. Nothing else that is said
// about such a repository is true, least of all a way to recover Data.fs from it.
func (s *Status) findForeign(ctx context.Context, f *filestorage.File) error {
	written := map[string]bool{} // the master's own repository comes first
	for i := range s.Copies {
		c := &s.Copies[i]
		refused := s.Condition.Name == node.ConditionRefused && s.isCondition(*c)
		if c.place == nil || !c.apart && !refused {
			continue
		}
		log := repository.ReadLog(c.place)
		m, err := node.OfMaster(ctx, s.Data, log)
		if m.Last.Entry != nil {
			written[m.Last.Lineage] = true
		}
		if err != nil || m.Last.Entry != nil || written[log.Sight(ctx, history.Line{}, history.Hint{}).Lineage] {
			continue // the problem is what it is
		}
		stranger := continuity.Case{File: f, Repository: c.place, Evidence: continuity.Evidence{IsStranger: true}}
		v, _ := stranger.Decide(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if v.Relation != continuity.Foreign {
			continue
		}
		another := conditionOf(v.Refusal(s.Data, c.Where, s.blobs))
		if s.isCondition(*c) {
			s.replace(another)
		}
		c.setProblem(another.Message, another.step)
	}
	return nil
}

// caseOf returns the case of Data.fs and a copy. Only the master's own repository, the first, is read for it: what is
// known of that one counts for the others.
func (s *Status) caseOf(f *filestorage.File, i int, refused filestorage.TID, isForeign bool) continuity.Case {
	c := s.Copies[i]
	k := continuity.Case{File: f, End: c.newest, Budget: continuity.Glance}
	if k.Newest.TID = max(c.LastTID, c.journaled); refused <= k.Newest.TID {
		k.Refused.TID = refused
	}
	if i == 0 && c.Problem == "" {
		k.Repository = c.place
	}
	if isForeign {
		k.Shared, k.Tried = continuity.Missing, continuity.ProbeShared
	}
	return k
}

// findApart finds the copies that Data.fs does not continue. The copies were read before it.
func (s *Status) findApart(ctx context.Context, f *filestorage.File) error {
	var wentBack condition
	refusal := s.recorded(finding.LostTransactions)
	refused, isForeign := refusal.TID, refusal.Kind != "" && refusal.TID == 0
	superseded := s.Condition.Name == node.ConditionSuperseded
	for i := range s.Copies { // a repository comes before the standbys that follow it
		c, k := &s.Copies[i], s.caseOf(f, i, refused, isForeign)
		newest := k.Newest.TID
		if newest == 0 {
			continue
		}
		c.rolledBack = awaitedRollback(ctx, s.Copies[0], *c)
		if !c.rolledBack.IsZero() {
			continue
		}
		v, err := k.Decide(ctx)
		if v.Relation == continuity.Unknown {
			err = cmp.Or(err, k.Damage)
		}
		if err != nil {
			return err
		}
		has := k.Newest.Is == continuity.Present
		if has && newest == refusal.TID && c.Where == refusal.Repository {
			c.regained = newest
			s.Findings = slices.DeleteFunc(s.Findings, func(f RecordedFinding) bool { return f == refusal })
		}
		if i == 0 { // another copy may be a stale one
			refused, isForeign = cmp.Or(refused, v.Lost), isForeign || v.Relation == continuity.Foreign
		}
		apart := v.Refusal(s.Data, c.Where, s.blobs)
		c.apart = apart != nil || superseded && c.newest.Entry.Epoch > s.Epoch
		isUnexplained := v.Relation == continuity.Unknown || v.Relation == continuity.Damaged && !k.HasEnd
		if isUnexplained && k.Repository != nil && c.isCounted() { // only a backup compares the hashes
			c.setProblem(fmt.Sprintf("%s differs from the last backup, and no pack explains it: transactions may be "+
				"missing", s.Data), fault.Stepf("to compare the two, run %s", fault.Run("backup")))
		}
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
			if s.pending && v.Relation == continuity.RolledBack {
				apart = fault.New(repository.ErrWentBack, "the rollback of %s by recover --in-place is not recorded "+
					"yet in %s: the standbys have the undone work", s.Data, c.Where).
					Remedy("record it: %s", fault.Run("backup"))
			} else if v.Relation == continuity.RolledBack && !has {
				c.lost = newest
			}
			wentBack = conditionOf(apart)
			if s.Condition.Next == "" {
				s.replace(wentBack)
			}
		}
		if c.setProblem(wentBack.Message, wentBack.step); wentBack.Name == "" {
			c.setProblem(fmt.Sprintf("the standby has transaction %s, which is missing from %s and was not removed "+
				"by a pack", cmp.Or(v.Lost, newest), s.Data), fault.Text("run zodbrepl status on the standby"))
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
				c.isPacked = t.Status == filestorage.StatusPacked
				missing = true
			}
		}
		if !missing {
			return nil
		}
	}
	return nil
}
