package continuity

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Loss is the evidence of a log that the history went on without a commit. The zero Loss is none.
type Loss struct {
	Reason string // a sentence without a period
	// IsCertain is false if a pack may also have removed the commit: it may be one of the promoted host, or older than
	// the point of a rollback.
	IsCertain bool
	IsUndone  bool // by a recorded rollback, if at all
}

// Recoveries are two results of recover, of which a pack would explain the difference.
type Recoveries struct {
	Earlier *filestorage.File
	Last    filestorage.TID // of Earlier
	Signed  Signed          // of Earlier

	Later    *filestorage.File
	Chain    repository.Stamp // of Later
	Rollback history.Name     // the newest that led to that chain
	Catalog  *catalog.Catalog // that Later was recovered from
	Zeros    history.Zeros    // that led to the head of its log
}

// FindLoss returns the evidence that the last commit of the earlier recovery is not in the past of the later one. The
// commits before it are lost only if that one is.
func (r Recoveries) FindLoss(ctx context.Context) (Loss, error) {
	later := Case{File: r.Later}
	if presence, err := later.seekAmong(ctx, r.Last); presence == Present || err != nil {
		return Loss{}, err
	}

	logged, err := r.seekInLog(ctx)
	if err != nil {
		return Loss{}, err
	}
	// The commit came from the master's backups, which record each rollback and refuse every other loss.
	absence := history.Absence{TID: r.Last, IsRolledBack: r.Signed.Rollback != r.Rollback, Pack: history.SeenPack}
	if logged == Missing {
		absence.Pack, absence.IsRolledBack = history.NoPack, false
	}
	if logged != Present {
		absence.Zeros = r.Zeros
		if absence.Epoch, err = r.lastEpoch(ctx); err != nil {
			return Loss{}, err
		}
	}

	when := fault.Time(r.Last.Time())
	switch cause, promoted := absence.Explain(); cause {
	case history.Packed:
		return Loss{}, nil
	case history.LeftByPromotion:
		return r.lossBy(promoted, logged), nil
	case history.Undone:
		return Loss{Reason: fmt.Sprintf("a rollback of the master may have undone transaction %s (%s)", r.Last,
			when), IsUndone: true}, nil
	}
	const reason = "the master went on without transaction %s (%s) before any pack could remove it"
	return Loss{Reason: fmt.Sprintf(reason, r.Last, when), IsCertain: true}, nil
}

// seekInLog looks for the last commit in the oldest chain that reaches it. That shows a master which went back without
// a promotion. The result is zero if that chain begins after a pack that may have removed the commit, and if the
// commit lies inside a delta, as one from a journal does. It reads at most one full backup, and usually none.
func (r Recoveries) seekInLog(ctx context.Context) (Presence, error) {
	i := slices.IndexFunc(r.Catalog.Chains, func(c repository.Chain) bool {
		return catalog.LoggedSpan(c.Increments).Last >= r.Last
	})
	if i < 0 {
		return 0, nil
	}
	chain := r.Catalog.Chains[i]
	switch span := catalog.LoggedSpan(chain.Increments); {
	case span.Last == r.Last:
		return Present, nil
	case span.Packed >= r.Last, chain.Stamp == r.Chain: // Judge has compared the chain of Later
		return 0, nil
	}

	chain, err := r.Catalog.Whole(ctx, chain)
	if err != nil {
		return 0, err
	}
	for _, inc := range chain.Increments {
		switch {
		case inc.Entry == nil: // one of repozo, which may have the commit
			return 0, nil
		case inc.Entry.Data.LastTID < r.Last:
		case inc.Entry.Data.LastTID == r.Last:
			return Present, nil
		case inc.Entry.Data.FirstTID > r.Last:
			return Missing, nil
		case inc.Kind == history.Delta:
			return 0, nil
		default:
			return r.seekInFull(ctx, inc)
		}
	}
	return 0, nil
}

func (r Recoveries) seekInFull(ctx context.Context, full repository.Increment) (Presence, error) {
	has, err := full.Has(ctx, r.Catalog.Source(), r.Last)
	if has {
		return Present, nil
	}
	return Missing, err
}

// lastEpoch returns an epoch whose history had the last commit. Release 1.1 signed each recovery as one of the first
// epoch. So a promotion is passed if both files have a commit after its boundary.
func (r Recoveries) lastEpoch(ctx context.Context) (int, error) {
	for epoch := r.Signed.Epoch; ; {
		_, promoted := history.Absence{TID: r.Last, Epoch: epoch, Zeros: r.Zeros}.Explain()
		if promoted == nil || r.Signed.Epoch > firstEpoch {
			return epoch, nil
		}

		isPassed, err := shareAfter(ctx, r.Earlier, r.Later, promoted.Promotion.Boundary.LastTID)
		if !isPassed {
			return epoch, err
		}
		epoch = promoted.Epoch
	}
}

func (r Recoveries) lossBy(promoted *history.Entry, logged Presence) Loss {
	promotion := fmt.Sprintf("%s was promoted at %s", promoted.Host, fault.Time(promoted.Created))
	fork := promoted.Promotion.Boundary.LastTID
	if r.Signed.Epoch > firstEpoch || logged == Missing || r.Last.Time().Before(promoted.Created) {
		return Loss{Reason: fmt.Sprintf("%s without the transactions after %s", promotion, fork), IsCertain: true}
	}
	return Loss{Reason: fmt.Sprintf("%s, and the transactions after %s may be those of the former master", promotion,
		fork)}
}

// shareAfter reports whether two files have a common transaction after a tid. It reads their headers from the end.
func shareAfter(ctx context.Context, a, b *filestorage.File, tid filestorage.TID) (bool, error) {
	endA, errA := a.LastCommit(ctx)
	endB, errB := b.LastCommit(ctx)
	if err := cmp.Or(errA, errB); err != nil {
		return false, err
	}

	next, stop := iter.Pull2(b.Backwards(endB.End))
	defer stop()
	inB, errB, more := next()
	for inA, errA := range a.Backwards(endA.End) {
		for more && errB == nil && errA == nil && inB.TID > inA.TID {
			inB, errB, more = next()
		}
		if err := cmp.Or(errA, errB, ctx.Err()); err != nil || !more || inA.TID <= tid {
			return false, err
		}
		if inA.TID == inB.TID {
			return true, nil
		}
	}
	return false, nil
}
