package incremental

import (
	"context"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// removeChainsBefore removes every chain before the full keep, and whatever else of ours is older.
func (b *backup) removeChainsBefore(ctx context.Context, keep repository.Increment) error {
	if err := b.list(ctx); err != nil {
		return err
	}
	past, err := b.repo.Past(ctx)
	if err != nil {
		return err
	}
	var older []string
	for _, name := range b.repo.Names() {
		if s := repository.StampOf(name); s != "" && s < keep.Stamp && repository.IsKnownName(name) {
			older = append(older, name)
		}
	}
	r := removal{place: b.Repository, repo: b.repo, past: past, log: b.Log}
	err = r.find(ctx, func(n history.Name) bool { return n.Compare(keep.Entry.Name) < 0 }, older)
	if err != nil {
		return err
	}
	return r.run(ctx)
}
