package incremental

import (
	"context"
	"fmt"

	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/continuity"
)

// killOld removes the chains before a new full backup, if that is known to replace them: Data.fs was compared with
// them and has no damage, and the stored file reads back with its hash.
func (b *backup) killOld(ctx context.Context, full repository.Increment) error {
	if _, isDamaged := full.GoodChain(); isDamaged || b.likeness == continuity.Altered || b.damage != nil {
		return nil
	}
	if b.isUncompared {
		b.Log.Warn("the earlier chains are kept until the next full backup: Data.fs was not compared with them",
			"repository", b.Repository)
		return nil
	}
	err := full.VerifyStored(ctx, b.Repository)
	if err == nil {
		err = retention.RemoveBefore(ctx, b.Repository, full, b.Log)
	}
	if err != nil {
		return fmt.Errorf("the full backup %s was made, but the earlier chains could not be removed: %w", full.File,
			err)
	}
	return nil
}
