package standby

import (
	"context"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
	"zodbrepl/restore/stage"
)

// replace builds a Data.fs from a full and swaps it in. What a crash leaves after each point:
//
//	staged      Data.fs.zodbrepl-full, whole, or a part of it before; the next run removes it
//	intended    the same, and the blobs of the full beside those of the old file; the state knows both files
//	unindexed   the same; the index of the old file is gone before the new one is in its place
//	swapped     the new file in the place of Data.fs; the next run lets the state claim it
//	reached     the state claims the new file
func (s *follower) replace(ctx context.Context, seg segment) (err error) {
	if n, _ := seg.inc.BlobCount(); n > 0 && s.state.Blobs != nil && !s.promoting { // to build it may take hours
		if err := s.findBlobDirectory(ctx); err != nil {
			return err
		}
	}
	s.logger.Info("building from a full backup", "data", s.data, "increment", seg.inc.File, "bytes", seg.Position)
	full, err := stage.Create(s.data, node.StageExt)
	if err != nil {
		return s.unwritable(err)
	}
	defer full.End(&err)
	full.Damage = seg.inc.Inherited(s.src.String(), s.data)
	index, err := s.build(ctx, seg, full)
	if err != nil {
		return err
	}
	isAhead, err := s.isAheadOf(ctx, seg)
	if isAhead {
		seg, err = s.carryOver(ctx, seg, full, index)
	}
	if err != nil {
		return err
	}
	if err := full.Finish(nil, 0); err != nil { // the index is saved at the end
		return s.unwritable(err)
	}
	crashpoint.At(ctx, "staged")
	if err := s.unchanged(); err != nil { // it may have taken long
		return err
	}
	if !isAhead {
		if err := s.keeps(ctx, seg, index); err != nil {
			return err
		}
	}
	if err := s.bringBlobs(ctx, true, seg.inc); err != nil {
		return err
	}
	if full.Damage != nil {
		if err := s.keepSound(ctx); err != nil {
			return s.unwritable(err)
		}
	}
	if err := s.retireBlobs(ctx, seg.inc); err != nil {
		return err
	}
	if err := s.intend(seg); err != nil {
		return err
	}
	crashpoint.At(ctx, "intended")
	s.indexSaved, s.index = 0, nil // also after an error the new file may be in its place
	if err := full.Swap(ctx); err != nil {
		return s.unwritable(err)
	}
	crashpoint.At(ctx, "swapped")
	if err := s.openFile(); err != nil {
		return err
	}
	s.index, s.indexed = index, seg.Position
	if err := s.reached(ctx, seg, 1); err != nil {
		return err
	}
	s.show(ctx)
	return nil
}

// keepSound keeps a Data.fs that a damaged full backup is about to replace: it may have the last good copy of those
// records. One that is known to be damaged itself is not kept, so further packs do not fill the disk.
func (s *follower) keepSound(ctx context.Context) error {
	if _, isDamaged := finding.Open(ctx, s.data, nil).Get(finding.AlteredData); isDamaged || s.file == nil {
		return nil
	}
	kept, err := durable.KeepReplaced(s.data)
	if err == nil {
		s.logger.Warn("the old Data.fs is kept under another name", "file", kept,
			"reason", "the full backup that replaces it has damaged records",
			"next", "remove that file after the repair")
	}
	return err
}

// build writes a full to into while it verifies it, and returns its index.
func (s *follower) build(ctx context.Context, seg segment, into io.Writer) (*filestorage.Index, error) {
	index := &filestorage.Index{}
	check := indexing(seg.inc.File, 0, index)
	out := &streams.Sink{W: into}
	var hash repository.EndHasher
	err := seg.check(ctx, check, &hash, out)
	if out.Err != nil {
		return nil, s.unwritable(out.Err)
	}
	return index, err
}
