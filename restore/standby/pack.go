package standby

import (
	"cmp"
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// keeps refuses a full that would make the standby give up transactions, unless a pack explains that it lacks them.
// The full is staged, index is its own.
func (s *follower) keeps(ctx context.Context, seg segment, index *filestorage.Index) error {
	end := max(s.state.Applied.Position, s.found)
	if end == 0 {
		return nil
	}
	full, closer, err := filestorage.Open(s.data + node.StageExt)
	if err != nil {
		return err
	}
	defer closer.Close()
	if s.state.Applied.Position > 0 {
		if holds, err := s.state.Applied.Holds(full); err != nil || holds {
			return err // it begins with all that is here
		}
	}
	lost, err := unexplained(ctx, s.file, s.state.Applied.Position, end, full, index)
	if err != nil {
		return err
	}
	if lost == 0 {
		return s.warnOfLoss(ctx, seg, index)
	}
	return unusable(fault.New(fault.Diverged, "the full backup %s does not have transaction %s (%s), which this "+
		"standby has, and no pack explains that: the master has lost the transaction, or has another Data.fs",
		seg.inc.File, lost, node.TimeText(lost)).
		Remedy("if you can put the master's correct Data.fs back, do so and back it up\n"+
			"if the master's Data.fs is lost, make this host the master: %s\n"+
			"if the master was backed up with --replaced or reset to an older state on purpose, rejoin, which moves "+
			"the transactions that only this standby has to a separate file and lists them: %s",
			fault.Run("promote", "--data", s.data), s.rejoin(s.src)))
}

// warnOfLoss warns of a pack that has removed more than half of the objects. That may be right. A mistake can still be
// undone from the repository.
func (s *follower) warnOfLoss(ctx context.Context, seg segment, after *filestorage.Index) error {
	if err := s.needIndex(ctx); err != nil || s.index == nil || after.Len() >= s.index.Len()/2 {
		return err
	}
	s.logger.Warn("the master's pack has removed more than half of the objects: check that the site is intact",
		"data", s.data, "increment", seg.inc.File, "before", s.index.Len(), "after", after.Len())
	return nil
}

// unexplained returns the first transaction of own, up to end, that a full lacks though no pack explains it; 0 for
// none. Both files are read once, headers only, in the order of their tids. Up to applied, own must have only commits.
//
// A full that shares no transaction with own is no pack of it: it may be a new database that was packed.
func unexplained(ctx context.Context, own *filestorage.File, applied, end int64, full *filestorage.File,
	index *filestorage.Index) (filestorage.TID, error) {
	survey := repository.NewSurvey(full)
	defer survey.Close()
	var first filestorage.TID
	shared, read := false, int64(filestorage.MagicSize)
	for t, err := range own.Transactions(filestorage.MagicSize) {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return 0, err
		}
		if t.Pos >= end {
			break
		}
		read = t.End()
		switch fate, err := survey.Find(t.TxnHeader); {
		case err != nil:
			return 0, err
		case fate == repository.Lost:
			return t.TID, nil
		case fate == repository.Kept:
			shared = true
			continue
		}
		first = cmp.Or(first, t.TID)
		for r, err := range t.Records() {
			if err != nil || survey.IsOutdated(r.OID, index) {
				return t.TID, err
			}
		}
	}
	if read < applied {
		return 0, fault.New(fault.Corrupt, "%s cannot be compared with the full backup: its transactions after "+
			"position %d cannot be read", own.Name(), read).Keeping("Data.fs is unchanged").
			Remedy("stop watch, then: %s", fault.Run("repair", "-f", own.Name(), "-r", "DIR"))
	}
	if shared {
		return 0, nil
	}
	return first, nil
}
