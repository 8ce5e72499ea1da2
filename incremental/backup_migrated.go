package incremental

import (
	"context"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/legacy"
)

// noticePromotion refuses when a standby of the first release was promoted in the repository, which was just listed.
func (b *backup) noticePromotion(ctx context.Context) error {
	if !slices.ContainsFunc(b.repo.Names(), legacy.IsNotice) {
		return nil
	}
	s := b.log.Sight(ctx, history.Line{}, history.Hint{})
	if s.Err != nil || b.begin != nil || s.Hint().Head == b.head {
		return s.Err
	}
	if err := legacy.Migrate(ctx, b.Repository, b.Log); err != nil {
		return err
	}
	b.hint.Log = history.Hint{}
	return b.settle(ctx)
}

// missingFork returns why no standby can follow the newest chain, "" if one can. The first release continued a chain
// across a promotion also in a repository that lacks the increment at which the host was promoted.
func (b *backup) missingFork(ctx context.Context) (string, error) {
	if b.last == nil || b.last.Entry.Data.Chain.Epoch == b.last.Entry.Epoch {
		return "", nil
	}
	if zero, err := b.log.Read(ctx, b.last.Entry.Zero()); err != nil || !zero.IsMigrated() {
		return "", ctx.Err() // verify reports an entry that cannot be read
	}
	_, missing, _ := repository.ChainTo(ctx, b.log, *b.last)
	return missing, ctx.Err()
}

// previous returns the entry that the new increment follows. If the migrated chain is broken here, another copy may
// have more of its entries: a full then takes its number from its stamp, as a migrated one does.
func (b *backup) previous(stamp repository.Stamp) history.Ref {
	before := legacy.BeforeFull(b.head.Epoch, stamp.Time())
	mayBeBroken := b.prev == nil && (b.broken != "" || b.Full)
	if mayBeBroken && legacy.IsContinued(b.Repository) && before.Number > b.head.Number {
		return before
	}
	return b.head
}
