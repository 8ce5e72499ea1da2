package auditstate

import (
	"context"
	"slices"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
)

// ForgetRepository undoes NoteRepository on a standby, so that its first backup as the master takes an empty
// repository for a new one. After a failure, that backup makes check warn.
func (u Used) ForgetRepository(ctx context.Context, repo backend.Dir) {
	u.change(ctx, repo, func(all *usedCopies, unread error) bool {
		wasUsed := unread == nil && has(all.Repositories, repo.String())
		all.Repositories = slices.DeleteFunc(all.Repositories, func(hash string) bool {
			return hash == hashOf(repo.String())
		})
		return wasUsed
	})
	_ = unix.Removexattr(repo.String(), usedMark)
}
