package incremental

import (
	"context"

	"zodbrepl/incremental/repository"
)

// mustShareHistory refuses a Data.fs of another database than the one that the repository holds: every standby would
// take it for that one. It is asked when the log does not tell: when there is none, and when another host or path
// wrote it.
func (b *backup) mustShareHistory(ctx context.Context) error {
	if err := b.list(ctx); err != nil {
		return err
	}
	shares, err := b.repo.Shares(ctx, b.data, b.Log)
	if err != nil || shares {
		return b.unreadable(err)
	}
	return repository.AnotherDatabase(b.Data, b.Repository.String()).Keeping("nothing was backed up")
}
