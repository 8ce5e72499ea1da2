package copysearch

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/branch"
)

// inBranch calls do with the first branch that has the transaction with a tid, which no history has. It reports
// whether there is one. A copy that cannot be searched becomes unknown.
func (s *search) inBranch(ctx context.Context, at catalog.Moment, tid filestorage.TID) (isFound bool, failure error) {
	at.Exact = tid == at.TID
	try := func(p backend.Place) (err error) {
		former, err := findBranch(ctx, p, at, tid)
		if former == nil {
			return err
		}
		if err := backend.RequireUnsealed(p); err != nil {
			return err
		}
		s.log.Warn("that transaction is not part of the history: a promotion or a rollback has left it behind",
			"repository", p, "tid", tid)
		failure = s.do(former, at)
		isFound = !isMissing(failure)
		return nil
	}

	if err := try(s.own); err != nil && ctx.Err() == nil {
		s.log.Info("cannot search for transactions that are not part of the history", "repository", s.own, "err", err)
	}
	for _, c := range s.copies {
		if !isFound {
			_ = s.ask(ctx, c, try) // c.unknown has the error
		}
	}
	return isFound, failure
}

// findBranch returns a repository as it was at the end of a branch that has a moment and the transaction with a tid;
// or nil.
func findBranch(ctx context.Context, p backend.Place, at catalog.Moment, tid filestorage.TID) (backend.Place, error) {
	all, err := branch.All(ctx, p)
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		if b.Last < tid {
			continue
		}
		former, err := b.In(ctx, p)
		if err == nil {
			_, err = locate(ctx, former, at, tid)
		}
		if err == nil {
			return former, nil
		} else if !isMissing(err) {
			return nil, err
		}
	}
	return nil, nil
}
