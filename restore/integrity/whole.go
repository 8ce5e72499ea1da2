// Package integrity answers the questions about objects that one Data.fs cannot: when a damaged object was last whole,
// whether a reference has always been dangling, and whether the references between several databases fit. It only
// reads.
//
//	err := integrity.FindWhole(ctx, repo, report.Problems) // sets Whole in each
package integrity

import (
	"context"

	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/restore/integrity/lostobjects"
)

// FindWhole sets in each problem the newest recovery point of a repository at which the object exists, can be
// unpickled, and has its blob. A missing object must also have the class that its referrer expects. FindWhole reads
// the chains from the newest to the oldest, until it has found all. The error is that of the first chain that could
// not be read; older ones are still searched.
func FindWhole(ctx context.Context, src backend.Source, problems []objects.Problem) error {
	lost := make([]*lostobjects.Object, len(problems))
	for i, p := range problems {
		p.Whole = 0
		lost[i] = &lostobjects.Object{Loss: p}
	}

	search := lostobjects.NewSearch(lost)
	search.InCopy(ctx, src, "")
	for i := range problems {
		problems[i].Whole = lost[i].Whole
	}

	if failures := search.Failures(); len(failures) > 0 && ctx.Err() == nil {
		return failures[0].Err
	}
	return ctx.Err()
}
