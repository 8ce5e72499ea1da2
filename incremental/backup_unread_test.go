package incremental

import (
	"context"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
)

// forbidding is a repository in which the files with a suffix may not be read.
type forbidding struct {
	backend.Source
	suffix string
}

func (f forbidding) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasSuffix(name, f.suffix) {
		return nil, fs.ErrPermission
	}
	return f.Source.Open(ctx, name)
}

func TestAFileThatCannotBeReadDoesNotCountAsEmpty(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.growBy(1000)
		w.backup()
	}
	incs := incrementsOf(t, w.repo)
	begin := func(t *testing.T) (*run, *tip) {
		r, err := newRun(t.Context(), BackupOptions{Data: w.data, Repository: w.repo})
		require.NoError(t, err)
		t.Cleanup(func() { r.dir.Close() })
		r.dir.Hint = hints.Own{}
		return r, &tip{last: &incs[1], head: incs[1].Entry.Ref()}
	}
	t.Run("the .dat, which has the hashes of repozo", func(t *testing.T) {
		r, at := begin(t)
		listing, err := repository.Open(t.Context(), forbidding{w.repo, ".dat"})
		require.NoError(t, err)
		dat := w.repo.Path(string(incs[0].Stamp) + ".dat")
		before, err := os.Stat(dat)
		require.NoError(t, err)
		require.ErrorIs(t, (&tidying{run: r, tip: at, listing: listing}).repair(t.Context()), fs.ErrPermission)
		after, err := os.Stat(dat)
		require.NoError(t, err)
		require.True(t, os.SameFile(before, after), "it is rewritten")
	})
	t.Run("the entry that may mark the chain as damaged", func(t *testing.T) {
		r, at := begin(t)
		r.dir.History = repository.ReadLog(forbidding{w.repo, incs[0].Entry.Name.Path()})
		_, err := r.readMarks(t.Context(), r.dir.History, at.last)
		require.ErrorIs(t, err, fs.ErrPermission)
	})
	t.Run("the newest entry, without which a full backup is compared with nothing", func(t *testing.T) {
		r, at := begin(t)
		r.Full, r.dir.History = true, repository.ReadLog(forbidding{w.repo, at.head.Path()})
		require.ErrorIs(t, r.findLast(t.Context(), at), fs.ErrPermission)
	})
	t.Run("the journal", func(t *testing.T) {
		r, at := begin(t)
		r.Repository = backend.Dir(w.repo.Path(strings.Repeat("x", 300))) // fails for root too
		require.ErrorIs(t, r.findLast(t.Context(), at), syscall.ENAMETOOLONG)
	})
}
