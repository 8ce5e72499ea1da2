package lockfile_test

import (
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/restore/restoretest"
)

func hold(t *testing.T, path, holder string) *backend.Lock {
	lock, err := backend.LockFile(t.Context(), path, "test")
	require.NoError(t, err)
	t.Cleanup(func() { lock.Close() })
	require.NoError(t, os.WriteFile(path, []byte(holder), 0o600))
	return lock
}

func TestOnlyTheLocksOfADeadFormerMasterAreFreed(t *testing.T) {
	p := restoretest.Following(t)
	_, err := p.Promote()
	require.NoError(t, err)
	repo := p.Shipped
	promotion, err := os.Stat(repo.Path(history.Name{Epoch: 2}.Path()))
	require.NoError(t, err)
	const before, after, never = -time.Minute, time.Minute, time.Hour
	for name, c := range map[string]struct {
		holder          string
		taken, released time.Duration
		epoch           int
		isFreed         bool
	}{
		"dead":                      {"7\nbms1\n", before, never, 2, true},
		"an earlier release":        {"7\n", before, never, 2, true},
		"unsigned":                  {"", before, never, 2, true},
		"promotion not recorded":    {"7\nbms1\n", after, never, 3, true},
		"alive":                     {"7\nbms1\n", before, 5 * time.Second, 2, false},
		"taken after the promotion": {"7\nbms1\n", after, never, 2, false},
		"this host":                 {"7\nbms2\n", before, never, 2, false},
		"a third host":              {"7\nbms3\n", before, never, 2, false},
		"this host is stale":        {"7\nbms1\n", before, never, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := nodename.With(t.Context(), "bms2")
			path := repo.Path("zodbrepl.live.lock")
			lock := hold(t, path, c.holder)
			require.NoError(t, os.Chtimes(path, time.Time{}, promotion.ModTime().Add(c.taken)))
			defer time.AfterFunc(c.released, func() { lock.Close() }).Stop()
			s := lockfile.Succession{Repository: string(repo), History: repository.ReadLog(repo), Epoch: c.epoch,
				Former: "bms1", Log: slog.New(slog.DiscardHandler)}
			require.NoError(t, s.FreeLocks(ctx))
			require.FileExists(t, path, "a local lock ends with its process")

			dir, err := os.Open(string(repo))
			require.NoError(t, err)
			defer dir.Close()
			require.NoError(t, lockfile.Free(s, ctx, dir))
			synctest.Wait() // for the release, as the cleanup closes the lock too
			_, err = os.Stat(path)
			require.Equal(t, c.isFreed, os.IsNotExist(err), name)
		})
	}
}

func TestARefusalNamesTheHost(t *testing.T) {
	ctx := nodename.With(t.Context(), "bms2")
	for holder, want := range map[string]string{
		"":               `in use by another process, .*next: wait`,
		"7\n":            `in use by process 7, .*next: wait`,
		"7\nbms2\n":      `in use by process 7 on bms2, .*next: wait`,
		"7\nbms1\x1b[\n": `in use by process 7 on bms1[^\x1b]*if it is off.*: rm `,
	} {
		path := t.TempDir() + "/zodbrepl.lock"
		hold(t, path, holder)
		_, err := backend.LockFile(ctx, path, "test")
		require.ErrorIs(t, err, fault.Busy)
		require.Regexp(t, "(?s)"+want, fault.Explain(err))
	}
}
