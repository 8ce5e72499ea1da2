package repository

import (
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/internal/fault"
)

// MarkLive takes the lock by which IsLive knows that a live backup runs. It excludes no other command, so that asking
// for it disturbs none.
func MarkLive(ctx context.Context, dir backend.Dir) (*backend.Lock, error) {
	lock, err := backend.LockFile(ctx, dir.Path(lockfile.Running), "repository "+dir.String()+" for live backups")
	if errors.Is(err, lockfile.ErrHere) {
		err = fault.New(nil, "").Because(err).Remedy("a live backup runs already; to replace it, stop it first")
	}
	return lock, err
}

// IsLive reports whether a live backup into a repository is running.
func IsLive(dir backend.Dir) (bool, error) { return backend.ProbeLock(dir.Path(lockfile.Running)) }
