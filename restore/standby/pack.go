package standby

import (
	"context"
	"iter"

	"zodbrepl/filestorage"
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
	lost, err := unexplained(ctx, s.file, end, full, index)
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
			"if the master was reset to an older state on purpose, rejoin, which moves the transactions that only "+
			"this standby has to a separate file and lists them: %s",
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
// none. Both files are read once, headers only, in the order of their tids.
//
// A pack keeps every transaction after its time, which lies before the first transaction that it has not marked. It
// removes a revision only when a newer one of the object remains, or none at all. So a transaction is missing for
// another reason when an older revision of one of its objects is the current one. A full that shares no transaction
// with own is no pack of it either: it may be a new database that was packed.
func unexplained(ctx context.Context, own *filestorage.File, end int64, full *filestorage.File,
	index *filestorage.Index) (filestorage.TID, error) {
	next, stop := iter.Pull2(full.Transactions(filestorage.MagicSize))
	defer stop()
	at, err, more := next()
	packed := more && at.Status == filestorage.StatusPacked // no transaction before at is unmarked
	var first filestorage.TID
	shared := false
	for t, terr := range own.Transactions(filestorage.MagicSize) {
		if terr != nil || t.Pos >= end {
			err = terr
			break
		}
		for more && err == nil && at.TID < t.TID {
			packed = packed && at.Status == filestorage.StatusPacked
			at, err, more = next()
		}
		if err != nil || ctx.Err() != nil {
			break
		}
		if more && at.TID == t.TID {
			shared = true
			continue
		}
		if first == 0 {
			first = t.TID
		}
		if superseded, err := explained(t, packed, at, more, index); err != nil || !superseded {
			return t.TID, err
		}
	}
	switch {
	case err != nil:
		return 0, err
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case shared:
		return 0, nil
	}
	return first, nil
}

// explained reports whether a pack can have removed the transaction t: the full is marked up to at, which follows t,
// and no older revision of its objects is current.
func explained(t filestorage.Transaction, packed bool, at filestorage.Transaction, more bool,
	index *filestorage.Index) (bool, error) {
	if !packed {
		return false, nil
	}
	for r, err := range t.Records() {
		if err != nil {
			return false, err
		}
		if pos, ok := index.Get(r.OID); ok && (!more || pos < at.Pos) {
			return false, nil
		}
	}
	return true, nil
}
