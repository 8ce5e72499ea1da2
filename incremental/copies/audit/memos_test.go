package audit_test

import (
	"context"
	"io"
	"os"
	"path"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/restore/restoretest"
)

// listCounter counts how often a blob list is opened.
type listCounter struct {
	backend.Place
	lists atomic.Int64
}

func (c *listCounter) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if path.Ext(name) == ".blobs" {
		c.lists.Add(1)
	}
	return c.Place.Open(ctx, name)
}

func TestLaterAuditsFindALossInAnOldChainWithoutReadingItsLists(t *testing.T) {
	for _, how := range []string{"removed", "cut"} {
		for _, pattern := range []string{`^blobs/../`, `\.blobs$`} {
			t.Run(how+" "+pattern, func(t *testing.T) {
				s := newSite(t)
				counter := &listCounter{Place: s.Shipped}
				s.counted.Place = counter
				s.nextDay(s.target)
				own := s.first(s.own, `\.blobs$`)
				require.NoError(t, os.Rename(own, own+".away")) // as after a prune of the repository
				counter.lists.Store(0)
				require.Equal(t, audit.Result{IsComplete: true}, s.nextDay(s.target))
				require.Zero(t, counter.lists.Load())

				require.NoError(t, os.Rename(own+".away", own))
				before := s.files(s.target, needed)
				s.harm(s.first(s.target, pattern), how)
				require.Equal(t, 1, s.nextDay(s.target).Healed)
				require.Equal(t, before, s.files(s.target, needed))
			})
		}
	}
}

func TestAnAuditReplacesDamagedMemos(t *testing.T) {
	s := newSite(t)
	s.Step(1, restoretest.AsFull, s.BackingUpBlobs)
	s.nextDay(s.target)
	memos, err := filepath.Glob(s.Repo.Path("hints/*.chain-*"))
	require.NoError(t, err)
	require.Len(t, memos, 3, "two chains, and the lists of their full backups")
	for _, memo := range memos {
		s.harm(memo, "changed")
	}
	s.harm(s.first(s.target, `^blobs/../`), "removed")
	require.Equal(t, 1, s.nextDay(s.target).Healed)
}
