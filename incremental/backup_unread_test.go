package incremental

import (
	"context"
	"io"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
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
	run := func() *backup {
		return &backup{BackupOptions: BackupOptions{Repository: w.repo, Log: slog.New(slog.DiscardHandler)},
			log: repository.ReadLog(w.repo), last: &incs[1], head: incs[1].Entry.Ref(), announce: func() {}}
	}
	t.Run("the .dat, which has the hashes of repozo", func(t *testing.T) {
		b := run()
		b.announce = func() { t.Error("it is rewritten") }
		var err error
		b.repo, err = repository.Open(t.Context(), forbidding{w.repo, ".dat"})
		require.NoError(t, err)
		require.ErrorIs(t, b.repair(t.Context()), fs.ErrPermission)
	})
	t.Run("the entry that may mark the chain as damaged", func(t *testing.T) {
		b := run()
		b.log = repository.ReadLog(forbidding{w.repo, incs[0].Entry.Name.Path()})
		require.ErrorIs(t, b.readMark(t.Context()), fs.ErrPermission)
	})
	t.Run("the newest entry, without which a full backup is compared with nothing", func(t *testing.T) {
		b := run()
		b.Full, b.log = true, repository.ReadLog(forbidding{w.repo, b.head.Path()})
		require.ErrorIs(t, b.findLast(t.Context()), fs.ErrPermission)
	})
	t.Run("the journal", func(t *testing.T) {
		b := run()
		b.Repository = backend.Dir(w.repo.Path(strings.Repeat("x", 300))) // fails for root too
		require.ErrorIs(t, b.findLast(t.Context()), syscall.ENAMETOOLONG)
	})
}
