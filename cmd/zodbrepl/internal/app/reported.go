package app

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
)

const reportedExt = ".zodbrepl-reported"

// ReportedLimit is the timeout for a file system that may hang. Tests change it.
var ReportedLimit = 5 * time.Second

// ReportedStores returns the files for the record of reported problems: one beside Data.fs, and one in the hints of
// the repository for the time when that cannot be written, and for a command without a Data.fs.
func (c *Common) ReportedStores() (stores []notify.Store) {
	if data := c.Data; data != "" {
		file := data + reportedExt
		stores = append(stores, reportedStore(file, func() error { return mustHoldNode(data) },
			func(_ context.Context, b []byte) error { return durable.WriteRecord(file, data, b) }))
	}
	if repo, name := backend.Dir(c.DB.Repository.Local()), "hints/reported"; repo != "" {
		stores = append(stores, reportedStore(repo.Path(name), func() error { return mustBeRepository(repo) },
			func(ctx context.Context, b []byte) error { return backend.WriteFile(ctx, repo, name, b) }))
	}
	return stores
}

// mustHoldNode returns an error unless the directory of a Data.fs is writable and has a file of that node. A record in
// an empty mount point would be hidden by the next mount, and would silence the next outage.
func mustHoldNode(data string) error {
	if !service.HasNode(data) {
		return fmt.Errorf("%s does not exist", data)
	}
	if err := unix.Access(filepath.Dir(data), unix.W_OK); err != nil {
		return &os.PathError{Op: "write", Path: filepath.Dir(data), Err: err}
	}
	return nil
}

// mustBeRepository returns an error unless a run has used a directory as a repository. The first one may take hours,
// and makes hints/ only at its end.
func mustBeRepository(dir backend.Dir) error {
	_, err := os.Stat(dir.Path("hints"))
	if err != nil {
		if locks, _ := fs.Glob(os.DirFS(string(dir)), "zodbrepl*.lock"); len(locks) > 0 {
			return nil
		}
	}
	return err
}

func reportedStore(file string, available func() error, write func(context.Context, []byte) error) notify.Store {
	var disk timeout.Wary
	return notify.Store{
		Read: func(ctx context.Context) ([]byte, error) {
			var content []byte // of an abandoned call, neither is looked at
			var unread error
			if err := disk.Do(ctx, Briefly(filepath.Dir(file)), func() (err error) {
				if err = available(); err == nil {
					content, unread = durable.ReadFile(file, 1<<20)
				}
				return err
			}); err != nil {
				return nil, fmt.Errorf("%s is %w: %w", file, notify.ErrUnavailable, err)
			}
			return content, unread
		},
		Write: func(ctx context.Context, b []byte) error {
			return disk.Do(ctx, Briefly(filepath.Dir(file)), func() error { return write(ctx, b) })
		},
	}
}

// Briefly returns the limit for a file system that the notifications use.
func Briefly(where string) timeout.Limit {
	return timeout.Limit{Where: timeout.Path(where), After: ReportedLimit}
}
