package incremental

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

// FindBlobProblem returns an error when the last backup of this host into the repository has failed because blobs are
// missing on the master, or when the repository has lost blobs of its newest chain. It looks for a few of them. newest
// is the last increment.
func FindBlobProblem(ctx context.Context, repo backend.Dir, newest history.Record) error {
	hint := hints.Read(ctx, repo, layout.OwnHint)
	if missing := hint.Told[aboutMissing]; missing != "" {
		return fault.New(fault.Corrupt, "the last backup has failed: %s", missing).Remedy("%s", bringBack())
	}
	return hint.Sample.Check(repo, newest)
}

// lookAtStore warns if the repository has lost blobs.
func (b *backup) lookAtStore() {
	b.hint.SetReason(aboutMissing, "")
	var err error
	if b.last != nil {
		err = b.hint.Sample.Check(b.Repository, *b.last.Entry)
	}
	why := ""
	if err != nil {
		why = "lost"
	}
	b.hint.Warn(b.Log, "blob store", why, "the repository is not complete", "err", err, "next", fault.Next(err))
}
