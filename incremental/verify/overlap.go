package verify

import (
	"context"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
)

// attempt is one pass over a repository, which other jobs may change meanwhile.
type attempt struct {
	overlap    catalog.Overlap
	repo       *repository.Repository // nil: it was not opened
	live       *LiveBlobs             // of Options
	mayRestart bool
	isDecided  bool
	wasPruned  bool
}

// isVoid reports whether the attempt has a complaint that a prune may explain. It decides that at the first complaint.
func (a *attempt) isVoid(ctx context.Context, res Result, err error) bool {
	hasComplaint := err != nil || len(res.Warnings)+len(res.Unpublished) > 0 || a.live != nil && a.live.Unread != nil
	if hasComplaint && a.mayRestart && !a.isDecided {
		a.isDecided = true
		a.wasPruned = a.overlap.HasHappened(ctx) || a.repo.PrunedUnder(ctx, fs.ErrNotExist)
	}
	return a.wasPruned
}

// stillUnpublished returns the files that have got no entry during the verification.
func stillUnpublished(ctx context.Context, src backend.Source, names []string) []string {
	if len(names) == 0 {
		return names
	}
	repo, err := repository.OpenAbridged(ctx, src, catalog.Recent)
	if err != nil {
		return names
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return names
	}
	return slices.DeleteFunc(names, past.Mentions)
}
