package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/timeout"
	"zodbrepl/transport"
)

// The record of reported problems is a small file beside Data.fs. A command without a Data.fs, or that may not write
// beside it, keeps it in the hints of its repository.
const reportedExt = ".zodbrepl-reported"

// reportedLimit is the timeout for a file system that may hang. Tests change it.
var reportedLimit = 5 * time.Second

func (c *common) readReported(ctx context.Context) ([]byte, error) {
	return c.onReported(ctx, func(path string, _ func([]byte) error) ([]byte, error) {
		return durable.ReadFile(path, 1<<20)
	})
}

func (c *common) writeReported(ctx context.Context, record []byte) error {
	_, err := c.onReported(ctx, func(_ string, write func([]byte) error) ([]byte, error) { return nil, write(record) })
	return err
}

// onReported calls do with the path of the record, and the function that replaces it.
func (c *common) onReported(ctx context.Context, do func(path string, write func([]byte) error) ([]byte, error)) (
	[]byte, error) {
	beside, dir := filepath.Dir(c.data), transport.LocalDir(c.repository)
	limit := timeout.Limit{Where: backend.Dir(beside), After: reportedLimit}
	return timeout.Get(ctx, limit, func() ([]byte, error) {
		if c.data != "" && unix.Access(beside, unix.W_OK) == nil {
			path := c.data + reportedExt
			return do(path, func(b []byte) error { return durable.WriteFile(path, c.data, b) })
		}
		repo, name := backend.Dir(dir), "hints/reported"
		if _, err := os.Stat(repo.Path(path.Dir(name))); dir == "" || err != nil && !hasLockFile(dir) {
			return nil, errors.New("no local repository with a hints/ directory")
		}
		return do(repo.Path(name), func(b []byte) error { return backend.WriteFile(ctx, repo, name, b) })
	}, nil)
}

// hasLockFile reports whether a run has locked a directory, which shows that it is a repository. Its first run may
// take hours, and makes hints/ only at its end.
func hasLockFile(dir string) bool {
	locks, _ := fs.Glob(os.DirFS(dir), "zodbrepl*.lock")
	return len(locks) > 0
}
