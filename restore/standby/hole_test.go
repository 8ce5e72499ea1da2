package standby

import (
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
)

func TestAFullThatCameAcrossAHoleIsFoundByTheNextListing(t *testing.T) {
	dir := t.TempDir()
	data, repo := filepath.Join(dir, "Data.fs"), backend.Dir(filepath.Join(dir, "repo"))
	require.NoError(t, os.Mkdir(string(repo), 0o755))
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	backup := func(full bool) incremental.BackupResult {
		_, err := g.CommitRandom(rand.New(rand.NewPCG(1, 2)), 2, 100)
		require.NoError(t, err)
		res, err := node.Backup(t.Context(), incremental.BackupOptions{Data: data, Repository: repo, Full: full})
		require.NoError(t, err)
		return res
	}
	clock := time.Now()
	f := newFollower(followerOptions{data: filepath.Join(dir, "standby"), src: repo, observer: unobserved{},
		logger: slog.New(slog.DiscardHandler), now: func() time.Time { return clock }})
	st := &f.state.current
	st.Role = node.Standby
	st.Applied.Boundary = backup(false).Boundary
	st.Zeros, err = repository.ReadLog(repo).Zeros(t.Context(), st.Applied.Entry)
	require.NoError(t, err)
	judge := func() history.Rule {
		return history.Judge(history.Watch, f.view(t.Context(), f.source.look(t.Context(), st))).Rule
	}
	require.Equal(t, history.Current, judge())

	lost := backup(false)
	backup(true)
	require.NoError(t, os.Remove(repo.Path(lost.Entry.Path())))
	clock = clock.Add(listEvery)
	require.Equal(t, history.BehindByFull, judge())
}
