package standby

import (
	"context"
	"fmt"
	"io"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// rehearsal has the steps of a dry run in place of the three that write Data.fs. Its follower takes all other steps of
// a real one: it reads and verifies the same files, has Data.fs open for reading, and moves its state only in memory.
type rehearsal struct{ *follower }

// delta replaces join and append.
func (s rehearsal) delta(ctx context.Context, seg segment) error {
	at := s.state.current.Applied
	if err := seg.mustBeginBy(at.Position); err != nil {
		return err
	}

	if seg.Boundary.Boundary != at.Boundary.Boundary { // otherwise a journal has brought all of it
		here := &overlap{own: s.local.file, at: seg.inc.Start, rest: io.Discard}
		if holds, _ := at.Holds(s.local.file); holds { // else Data.fs does not have what was rehearsed before
			here.left = at.Position - seg.inc.Start
		}
		if err := seg.checkAlone(ctx, filestorage.NewChecker(seg.inc.File, seg.inc.Start), here); err != nil {
			return err
		}
		if here.differs {
			return s.state.diverged(fmt.Sprintf("its transactions from a journal after position %d differ from those "+
				"in %s", seg.inc.Start, seg.inc.File))
		}
	}

	if seg.Position < at.Position {
		seg.Boundary.Boundary = at.Boundary.Boundary
	}
	s.state.current.Applied = seg.Applied
	s.applied++
	return nil
}

// full replaces rebuild.
func (s rehearsal) full(ctx context.Context, full repository.Increment) (err error) {
	at, seg := s.state.current.Applied, segmentOf(ctx, s.src, full)
	if seg.Zeros, err = zerosOf(ctx, s.source, s.state, full); err != nil {
		return err
	}

	hasEnd, check := false, filestorage.NewChecker(full.File, 0)
	check.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
		hasEnd = hasEnd || h.TID == at.LastTID
		return nil
	}
	if err := seg.checkAlone(ctx, check, io.Discard); err != nil {
		return err
	}

	isAhead, isRollback := false, s.state.meetsRollback(full)
	if !hasEnd && !isRollback && at.Position > seg.Position {
		if isAhead, err = repository.HasTransactionAfter(ctx, s.src, full.Entry.Name, at.LastTID); err != nil {
			return unreadable(ctx, err)
		}
	}
	switch {
	case isAhead:
		seg.Boundary.Boundary = at.Boundary.Boundary
	case !hasEnd && !isRollback && full.Entry.Data.PackedTo < at.LastTID:
		return unusable(fault.New(fault.Diverged, "the full backup %s does not have transaction %s", full.File,
			at.LastTID))
	}

	s.state.current.Zeros = slices.Clone(seg.Zeros)
	s.state.current.Applied = seg.Applied
	s.applied++
	return nil
}

// journal replaces applyJournalTo.
func (s rehearsal) journal(ctx context.Context, limit int64) error {
	at := &s.state.current.Applied
	inc, err := journalAfter(ctx, s.source.log, s.src, at.Entry)
	end := min(inc.End, limit)
	if err != nil || inc.Empty() || end <= at.Position {
		return err
	}
	last, _, err := inc.JournalFile(inc.File, nil).LastBefore(end)
	if err != nil {
		return &unusableError{err}
	}
	at.Boundary.Boundary = history.Boundary{Position: end, LastTID: last.TID}
	return nil
}
