package browsetest

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/restoretest"
)

// List returns a listing with all its items.
func (s *Site) List(path string, change ...func(*browse.Request)) browse.Listing {
	s.T.Helper()
	var items []browse.Item
	l, err := browse.List(s.T.Context(), s.Ask(path, change...), func(_ *browse.Answer, some []browse.Item) error {
		items = append(items, some...)
		return nil
	})
	require.NoError(s.T, err)
	l.Items = items
	return l
}

// Dump returns the files that a dump to "out" leaves in an empty directory.
func (s *Site) Dump(path, field string, change ...func(*browse.Request)) (map[string]string, dump.Result, error) {
	dir, files := s.T.TempDir(), map[string]string{}
	d, err := dump.Write(s.T.Context(), s.Ask(path, change...), dump.Options{Field: field, Output: dir + "/out"})
	require.NoError(s.T, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[name] = string(restoretest.Read(s.T, filepath.Join(dir, name)))
		}
		return err
	}))
	require.Subset(s.T, []string{"out"}, restoretest.FileNames(s.T, dir))
	return files, d, cmp.Or(err, d.Err())
}

// Removed returns the removals below a path, and a line for each.
func (s *Site) Removed(path string, change ...func(*browse.Request)) (rows []string, l inventory.Removals) {
	l, err := inventory.Removed(s.T.Context(), s.Ask(path, change...), nil)
	require.NoError(s.T, err)
	for _, r := range l.Removed {
		rows = append(rows, fmt.Sprintf("%s by %q moved %t", r.Path, r.By.User, r.IsMoved))
	}
	return rows, l
}

// InterruptAt returns a context that ends when a request announces its nth chain.
func InterruptAt(t *testing.T, n int) (context.Context, func(*browse.Request)) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	return ctx, func(r *browse.Request) {
		r.Tell = func(line string) {
			n -= strings.Count(line, "of scratch space")
			if n == 0 {
				cancel()
			}
		}
	}
}

// EndingAfter returns a context whose Err reports a cancellation after some calls.
func EndingAfter(t *testing.T, checks int64) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	c := &endingContext{Context: ctx, cancel: cancel}
	c.left.Store(checks)
	return c
}

type endingContext struct {
	context.Context
	cancel func()
	left   atomic.Int64
}

func (c *endingContext) Err() error {
	if c.left.Add(-1) < 0 {
		c.cancel()
	}
	return c.Context.Err()
}
