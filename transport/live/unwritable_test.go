package live_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/restore/restoretest"
)

// heard counts the lines of a log that have a text.
type heard struct {
	text string
	n    atomic.Int64
}

func (h *heard) Write(line []byte) (int, error) {
	if strings.Contains(string(line), h.text) {
		h.n.Add(1)
	}
	return len(line), nil
}

// Blobs are sent from the repository. If it takes none, the log must say that nothing arrives anywhere.
func TestATargetGetsCommitsWithoutBlobsWhenTheRepositoryCannotBeWritten(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.o.Blobs.Directory = filepath.Join(t.TempDir(), "blobs")
		stuck := heard{text: "new commits are not copied to any repository"}
		s.o.Log = slog.New(slog.NewTextHandler(&stuck, nil))
		backup, full := s.o.Backup, atomic.Bool{}
		s.o.Backup = func(ctx context.Context, had history.Boundary) error {
			if full.Load() {
				return errors.New("no space left on device")
			}
			return backup(ctx, had)
		}
		restoretest.CommitBlobs(t, s.g, s.o.Blobs.Directory, 9001)
		s.run()
		s.until(s.target, "the first increment")
		for range 2 { // then nothing is written until the next commit
			s.commit(1)
			s.until(s.o.Repository, "the journal")
			s.until(s.target, "the journal")
		}
		full.Store(true)
		dirs := []string{s.o.Repository.Path(journal.Dir), s.o.Repository.Path("blobs")}
		for _, dir := range dirs {
			require.NoError(t, errors.Join(os.Rename(dir, dir+"-away"), os.WriteFile(dir, nil, 0o644)))
		}
		s.commit(2)
		s.until(s.target, "commits without blobs")
		require.Zero(t, stuck.n.Load())

		restoretest.CommitBlobs(t, s.g, s.o.Blobs.Directory, 9001)
		require.Eventually(t, func() bool { return stuck.n.Load() > 0 }, time.Minute, time.Millisecond)
		for _, dir := range dirs {
			require.NoError(t, os.Rename(dir, dir+"-file"))
			require.NoError(t, os.Rename(dir+"-away", dir))
		}
		full.Store(false)
		require.NoError(t, s.end())
		s.until(s.target, "everything")
	})
}
