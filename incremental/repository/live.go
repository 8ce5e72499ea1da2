package repository

import (
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/lockfile"
)

// MarkLive takes the lock by which IsLive knows that a live backup runs. It excludes no other command, so that asking
// for it disturbs none.
func MarkLive(dir backend.Dir) (*backend.Lock, error) {
	return backend.LockFile(dir.Path(lockfile.Running), "repository "+dir.String()+" for live backups")
}

// IsLive reports whether a live backup into a repository is running.
func IsLive(dir backend.Dir) (bool, error) { return backend.ProbeLock(dir.Path(lockfile.Running)) }
