package standby

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/stage"
)

// rebuild replaces Data.fs by a full.
func (s *follower) rebuild(ctx context.Context, full repository.Increment) (err error) {
	own, isOwn := s.fromOwn(ctx, full)
	seg := segmentOf(ctx, s.src, own)
	if seg.Zeros, err = zerosOf(ctx, s.source, s.state, full); err != nil {
		return err
	}
	if isOwn {
		return s.replaceFromOwn(ctx, seg, full)
	}
	return s.replace(ctx, seg)
}

// zerosOf returns the entries that began the epochs up to a full backup. It refuses a node that has transactions which
// one of those promotions did not have.
func zerosOf(ctx context.Context, from *source, state *stateFile, full repository.Increment) (history.Zeros, error) {
	zeros, err := from.zeros(ctx, *full.Entry, state.current.Led())
	if err != nil {
		return nil, err
	}

	// The judge compares numbers. They do not cover the commits of a journal, or a fork point that the log no longer
	// has.
	if _, promoted := absenceIn(full, zeros, state.current.Applied).Explain(); promoted != nil {
		how := fmt.Sprintf("it has transactions after %s, which %s did not have when it was promoted",
			promoted.Promotion.Boundary.LastTID, promoted.Host)
		return nil, state.diverged(how)
	}
	return zeros, nil
}

// replace builds a Data.fs from a full and swaps it in. What a crash leaves after each point:
//
//	staged      Data.fs.zodbrepl-full, whole, or a part of it before; the next run removes it. For a
//	            rollback, the points of saveUndone follow
//	intended    the same, and the blobs of the full beside those of the old file; the state knows both files
//	unindexed   the same; the index of the old file is gone before the new one is in its place
//	swapped     the new file in the place of Data.fs; the next run lets the state claim it
//	reached     the state claims the new file
func (s *follower) replace(ctx context.Context, seg segment) (err error) {
	// The blob directory is checked first: building the file may take hours.
	if n, _ := seg.inc.BlobCount(); n > 0 && s.state.current.Blobs != nil && !s.promoting {
		if err := s.blobs.findDirectory(ctx, s.state); err != nil {
			return err
		}
	}
	s.logger.Info("building from a full backup", "data", s.data, "increment", seg.inc.File, "bytes", seg.Position)
	full, err := stage.Create(s.data, node.StageExt)
	if err != nil {
		return s.state.unwritable(err)
	}
	defer full.End(&err)
	full.Damage = seg.inc.Inherited(s.src.String(), s.data)
	index, err := s.local.build(ctx, seg, full)
	if err != nil {
		return err
	}
	isRollback := s.state.meetsRollback(seg.inc)
	isAhead, err := s.isAheadOf(ctx, seg)
	if isAhead {
		seg, err = s.local.carryOver(ctx, seg, full, index)
	}
	if err != nil {
		return err
	}
	if err := full.Finish(nil, 0); err != nil { // the index is saved at the end
		return s.state.unwritable(err)
	}
	crashpoint.At(ctx, "staged")
	if err := s.local.unchanged(); err != nil { // it may have taken long
		return err
	}
	var saved *node.Rejoined
	if isRollback {
		saved, err = undoing{s}.saveUndone(ctx, seg.inc)
	} else if !isAhead {
		err = s.keeps(ctx, seg, index)
	}
	if err != nil {
		return err
	}
	blobs, err := s.blobs.bring(ctx, s.state, true, seg.inc)
	if err != nil {
		return err
	}
	if full.Damage != nil {
		if err := s.local.keepSound(ctx); err != nil {
			return s.state.unwritable(err)
		}
	}
	if err := s.retired.add(ctx, s.local.file, s.state.current, seg.inc); err != nil {
		return err
	}
	s.state.current.Rejoin = cmp.Or(saved, s.state.current.Rejoin)
	if err := s.state.intend(seg, s.now()); err != nil {
		return err
	}
	crashpoint.At(ctx, "intended")
	if isRollback {
		s.index.undo()
	}
	s.index.forget() // also after an error the new file may be in its place
	if err := full.Swap(ctx); err != nil {
		return s.state.unwritable(err)
	}
	crashpoint.At(ctx, "swapped")
	if err := s.local.openFile(); err != nil {
		return err
	}
	s.index.set(index, seg.Position)
	if err := s.reached(ctx, seg, 1, blobs); err != nil {
		return err
	}
	s.index.show(ctx, s.state.current)
	if isRollback {
		undoing{s}.logRollback(seg.inc, saved)
	}
	return nil
}

// build writes a full to into while it verifies it, and returns its index.
func (d *dataFile) build(ctx context.Context, seg segment, into io.Writer) (*filestorage.Index, error) {
	index := &filestorage.Index{}
	check := indexing(seg.inc.File, 0, index)
	out := &streams.Sink{W: into}
	var hash repository.EndHasher
	err := seg.check(ctx, check, &hash, out)
	if out.Err != nil {
		return nil, d.state.unwritable(out.Err)
	}
	return index, err
}

// isAheadOf reports whether Data.fs continues a full backup with commits that a journal delivered while that backup
// was being shipped. The source has them after the full backup, which rules out a rollback of the master.
func (s *follower) isAheadOf(ctx context.Context, full segment) (bool, error) {
	at := s.state.current.Applied
	if at.Position <= full.Position || s.state.meetsRollback(full.inc) {
		return false, nil
	}
	if holds, err := full.Holds(s.local.file); !holds || err != nil {
		return false, err
	}
	has, err := repository.HasTransactionAfter(ctx, s.src, full.inc.Entry.Entry, at.LastTID)
	return has, unreadable(ctx, err)
}

// carryOver appends those commits to a staged full backup and its index, so that the standby never rolls back, and
// returns the segment with the new end. Nothing is taken from a damaged Data.fs: the next steps read the source.
func (d *dataFile) carryOver(ctx context.Context, full segment, into io.Writer,
	index *filestorage.Index) (segment, error) {
	if _, isDamaged := finding.Open(ctx, d.path, nil).Get(finding.AlteredData); isDamaged {
		return full, nil
	}
	at, out := d.state.current.Applied, &streams.Sink{W: into}
	check := indexing(d.path, full.Position, index)
	later := io.NewSectionReader(d.file, full.Position, at.Position-full.Position)
	_, err := io.Copy(io.MultiWriter(check, out), later)
	if out.Err != nil {
		return full, d.state.unwritable(out.Err)
	}
	full.Boundary.Boundary = at.Boundary.Boundary
	return full, cmp.Or(err, check.Close())
}

// indexing returns a checker of the bytes from a position on, which adds their records to an index.
func indexing(name string, from int64, index *filestorage.Index) *filestorage.Checker {
	check := filestorage.NewChecker(name, from)
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		index.Set(r.OID, r.Pos)
		return nil
	}
	return check
}
