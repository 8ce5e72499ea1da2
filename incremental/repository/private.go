package repository

import (
	"context"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/durable"
)

// BeginPrivately makes a repository without backups no more readable than source, a Data.fs or another repository,
// unless its directory is shared: see [durable.KeepPrivate]. It must precede the first log entry, so that the next run
// repeats it after a crash. A repository with backups keeps its readers, which may be standbys.
func BeginPrivately(ctx context.Context, dir backend.Dir, source string) error {
	if !durable.Exposes(string(dir), source) {
		return nil
	}
	entries, err := dir.List(ctx, "")
	if err != nil || HasIncrement(entries) {
		return err
	}
	return dir.ExplainWrite(durable.KeepPrivate(string(dir), source))
}

// HasIncrement reports whether the listing of a repository's directory has a file of an increment.
func HasIncrement(entries []fs.DirEntry) bool {
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return IsOfIncrement(e.Name()) })
}
