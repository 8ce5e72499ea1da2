package incremental

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// FindBlobProblem returns an error when the last backup into the repository has failed because blobs are missing on
// the master, or when the repository has lost blobs of its newest chain. It looks for a few of them. newest is the
// last increment.
func FindBlobProblem(ctx context.Context, repo backend.Dir, newest history.Record) error {
	if f, ok := findingIn(ctx, repo, finding.UnsavedBlobs); ok {
		return fault.New(fault.Corrupt, "the last backup has failed").Because(f.Err())
	}
	return hints.CheckSample(ctx, repo, newest)
}

// lookAtStore ends a run that has succeeded. It warns if the repository has lost blobs.
func (b *backup) lookAtStore(ctx context.Context) {
	b.found(ctx, finding.UnsavedBlobs, finding.Recent, b.Blobs.Directory, nil)
	var err error
	if b.last != nil && b.hint.Sample.Covers(*b.last.Entry) {
		err = b.hint.Sample.Check(b.Repository, *b.last.Entry)
		b.found(ctx, finding.DamagedRepository, finding.Recent, b.Repository.String(), err)
	}
	why := ""
	if err != nil {
		why = "lost"
	}
	b.hint.Warn(b.Log, "blob store", why, "the repository is not complete", "err", err, "next", fault.Next(err))
}
