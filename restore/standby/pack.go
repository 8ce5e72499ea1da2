package standby

import (
	"cmp"
	"context"
	"errors"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// absenceIn returns what the log shows of the last applied commit, in case a full backup does not have it.
func absenceIn(full repository.Increment, zeros history.Zeros, at node.Applied) history.Absence {
	return history.Absence{TID: at.LastTID, Epoch: at.Entry.Epoch, Zeros: zeros,
		IsRolledBack: at.Position > 0 && full.Entry.Data.HasRollbackAfter(at.Entry.Name)}
}

// keeps refuses a full that would make the standby give up transactions, unless a pack explains that it lacks them.
// The full is staged, index is its own.
func (s *follower) keeps(ctx context.Context, seg segment, index *filestorage.Index) error {
	if s.state.current.Applied.Position == 0 && s.local.found == 0 {
		return nil
	}
	full, closer, err := filestorage.Open(s.data + node.StageExt)
	if err != nil {
		return err
	}
	defer closer.Close()
	isPacked, err := s.local.compareWithFull(ctx, s.src, seg, full, index)
	if isPacked {
		return s.warnOfLoss(ctx, seg, index)
	}
	return err
}

// compareWithFull is the decision of keeps. It reports whether a pack has removed the last transaction of Data.fs.
func (d *dataFile) compareWithFull(ctx context.Context, src backend.Source, seg segment, full *filestorage.File,
	index *filestorage.Index) (isPacked bool, _ error) {
	c := continuity.Case{File: full, Index: index, Earlier: d.file, End: d.state.current.Applied.Boundary,
		Repository: src}
	c.Bytes = continuity.Unlike
	c.IsAccepted = true
	c.Tried = ^continuity.ProbeChain // only its own file shows what the standby has
	v, err := c.Decide(ctx)
	if err = cmp.Or(err, c.Damage); err != nil || c.HasEnd {
		return false, err
	}

	absence := absenceIn(seg.inc, seg.Zeros, d.state.current.Applied)
	if v.Relation == continuity.Packed { // the commit came from the master's backups or journals, which keep it
		absence.Pack = history.SeenPack
	}
	if cause, _ := absence.Explain(); cause == history.Packed {
		return true, nil
	}
	return false, unusable(fault.New(fault.Diverged, "the full backup %s does not have transaction %s (%s), which "+
		"this standby has, and no pack explains that: the master was rolled back, or has another Data.fs",
		seg.inc.File, v.Lost, node.TimeText(v.Lost)).
		Remedy("if that was on purpose, rejoin, which moves the transactions that only this standby has to a "+
			"separate file and lists them: %s\n"+
			"if it was a mistake, and you can put the master's correct Data.fs back, do so and back it up\n"+
			"if it was a mistake, and the master's Data.fs is lost, make this host the master: %s",
			d.rejoin(src), fault.Run("promote", "--data", d.path)))
}

// warnOfLoss warns of a pack that has removed more than half of the objects. That may be right. A mistake can still be
// undone from the repository.
func (s *follower) warnOfLoss(ctx context.Context, seg segment, after *filestorage.Index) error {
	if err := s.needIndex(ctx); err != nil || !s.index.isLoaded() || after.Len() >= s.index.objects()/2 {
		return err
	}
	s.logger.Warn("the master's pack has removed more than half of the objects: check that the site is intact",
		"data", s.data, "increment", seg.inc.File, "before", s.index.objects(), "after", after.Len())
	return nil
}

// fromOwn returns a full backup that is built from Data.fs, if it has a patch whose base that file begins with.
func (s *follower) fromOwn(ctx context.Context, full repository.Increment) (_ repository.Increment, ok bool) {
	if full.Entry.Data.Patch == nil || s.local.file == nil {
		return full, false
	}
	own, chain, _ := repository.Reuse(ctx, s.src, []repository.Increment{full}, s.local.file)
	return own[0], chain != ""
}

// replaceFromOwn is replace for the result of fromOwn. If that gives wrong bytes, it reads all from the repository.
func (s *follower) replaceFromOwn(ctx context.Context, seg segment, stored repository.Increment) error {
	s.logger.Info("applying the patch of a pack to the own Data.fs", "data", s.data, "increment", stored.File)
	var unbuilt error
	own := seg
	own.Raw = func(ctx context.Context, w io.Writer) error {
		unbuilt = seg.Raw(ctx, w)
		return unbuilt
	}
	if err := s.replace(ctx, own); !fault.IsUnusable(unbuilt) && !errors.Is(unbuilt, filestorage.ErrNotFileStorage) {
		return err
	}
	seg.Raw = stored.Fetch(ctx, s.src, 0)
	err := s.replace(ctx, seg)
	if err == nil {
		s.logger.Warn("the packed file could not be built from the old Data.fs, and was read from the repository",
			"data", s.data, "err", unbuilt)
	}
	return err
}
