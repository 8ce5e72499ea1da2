package restore

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
)

// A spare Data.fs that is recovered again and again has commits that the master's packs remove, and whose chains
// expire. It gives them up as a standby does, provided that it has no commit of its own, and none that the master
// has lost.

// follows reports whether the result is a later state of the history of the old output: a pack explains each commit
// that only the old output has. That alone does not show that the master made those commits. index is that of the
// result. The answer is no after a failed read, and while the repository is damaged: a repair may need the old output.
func (r *recovery) follows(ctx context.Context, old, result *filestorage.File, index *filestorage.Index) bool {
	oldSize, oldLast := endOfFile(old)
	_, resultLast := endOfFile(result)
	if oldLast == 0 || resultLast < oldLast || r.inherited() != nil {
		return false
	}

	record := finding.Open(ctx, "", r.Source)
	if _, isDamaged := record.Get(finding.DamagedRepository); isDamaged || record.Err() != nil {
		return false
	}

	c := continuity.Case{File: result, Index: index, Earlier: old}
	c.End.Position = oldSize
	c.End.LastTID = oldLast
	c.Bytes = continuity.Unlike
	c.Tried = ^continuity.ProbeChain // the chain of the old output may have expired
	v, err := c.Decide(ctx)
	return err == nil && v.Relation == continuity.Packed
}

// looksRecovered reports whether an output is as release 1.0 and ZODB's repozo leave it, which sign nothing. A server
// leaves a lock file, and one that used another path leaves an outdated index. A person may have removed the lock
// file, so this is no reason to destroy the output.
func (r *recovery) looksRecovered(old *filestorage.File) bool {
	if r.hadLockFile {
		return false
	}
	size, _ := endOfFile(old)
	_, indexed, err := old.LoadIndex(r.Output + ".index")
	return err == nil && indexed == size
}
