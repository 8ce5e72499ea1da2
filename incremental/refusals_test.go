package incremental

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

func TestLinksInTheRepository(t *testing.T) {
	t.Run("in the place of an increment", func(t *testing.T) {
		w := newWorld(t)
		w.grow(2)
		w.backup()
		w.grow(1)
		last := w.backup()
		require.NoError(t, os.Rename(w.repo.Path(last.File), w.repo.Path("elsewhere")))
		require.NoError(t, os.Symlink("elsewhere", w.repo.Path(last.File)))
		before := contents(t, w.repo)
		res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
		require.ErrorIs(t, err, fault.Corrupt)
		require.ErrorContains(t, err, last.File+" is not a regular file")
		require.Len(t, res.Chains[0].Increments, 1)
		w.grow(1)
		_, err = w.try()
		require.ErrorIs(t, err, fault.Corrupt)
		require.ErrorContains(t, err, last.File)
		require.Equal(t, before, contents(t, w.repo))
		_, err = w.repo.Open(t.Context(), last.File)
		require.ErrorIs(t, err, fault.Corrupt, "nor when it is asked for by name")
		require.Equal(t, "full", w.backup(full).Action, "the way on")
		testkit.RequireSame(t, w.committed(), lastChain(t, w.repo))
		testkit.RequireSame(t, w.committed(), repozoRecovers(t, w.repo))
	})
	t.Run("in the place of a lock", func(t *testing.T) {
		w := newWorld(t)
		w.grow(2)
		victim := w.repo.Path("victim")
		writeFile(t, victim, "mine")
		require.NoError(t, os.Symlink("victim", w.repo.Path(layout.LockName)))
		_, err := w.try()
		require.ErrorContains(t, err, "is a symbolic link, not a lock")
		require.NotEmpty(t, fault.Next(err))
		b, err := os.ReadFile(victim)
		require.NoError(t, err)
		require.Equal(t, "mine", string(b))
	})
	t.Run("in the place of a temporary file", func(t *testing.T) {
		w := newWorld(t)
		w.grow(2)
		victim := w.repo.Path("victim")
		writeFile(t, victim, "mine")
		w.now = w.now.Add(time.Hour)
		require.NoError(t, os.Symlink("victim", w.repo.Path(string(repository.StampAt(w.now))+".fsz.tmp")))
		w.backup()
		b, err := os.ReadFile(victim)
		require.NoError(t, err)
		require.Equal(t, "mine", string(b))
		w.whole()
	})
	t.Run("in the place of a .dat", func(t *testing.T) {
		w := newWorld(t)
		w.grow(2)
		w.backup()
		dat := names(t, w.repo, layout.DatExt)[0]
		require.NoError(t, os.Rename(w.repo.Path(dat), w.repo.Path("elsewhere")))
		require.NoError(t, os.Symlink("elsewhere", w.repo.Path(dat)))
		before, err := os.ReadFile(w.repo.Path("elsewhere"))
		require.NoError(t, err)
		w.grow(1)
		require.Equal(t, "delta", w.backup().Action)
		w.whole()
		after, err := os.ReadFile(w.repo.Path("elsewhere"))
		require.NoError(t, err)
		require.Equal(t, before, after, "the .dat is made again, from the log")
	})
}

func TestGarbageInTheRepositoryIsLeftAlone(t *testing.T) {
	w := newWorld(t)
	garbage := []string{"README", ".hidden", "tmp.tmp", "2024", "2024-01-01-00-00-00", "2024-01-01-00-00-00.zip",
		"2024-13-01-00-00-00.fsz",
		"2024-01-01-00-00-00.fsz.bak", "x.dat", "x.fs", "2024-01-01-00-00-00.dat.old", "neu\xffes"}
	for _, name := range garbage {
		writeFile(t, w.repo.Path(name), "rubbish")
	}
	require.NoError(t, os.Mkdir(w.repo.Path("lost+found"), 0o700))
	before := contents(t, w.repo)
	w.grow(2)
	w.backup()
	w.grow(2)
	w.backup()
	w.verifies()
	testkit.RequireSame(t, w.committed(), lastChain(t, w.repo))
	now := contents(t, w.repo)
	for name, what := range before {
		require.Equal(t, what, now[name], name)
	}
}

func TestOfTwoIncrementsWithOneStampThatOfTheLogCounts(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	w.grow(1)
	last := w.backup()
	other := strings.TrimSuffix(last.File, "z")
	writeFile(t, w.repo.Path(other), "another")
	res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
	require.NoError(t, err)
	require.Equal(t, []string{other}, res.Unpublished)
	w.grow(1)
	require.Equal(t, "delta", w.backup().Action)
	w.whole()
	require.FileExists(t, w.repo.Path(other+durable.QuarantineSuffix))
}

func TestThingsWithoutTheirOtherHalf(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	w.grow(1)
	last := w.backup()
	require.NoError(t, os.Remove(w.repo.Path(last.File)))
	res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
	require.ErrorIs(t, err, fault.Gap)
	require.Contains(t, strings.Join(res.Problems, "\n"),
		last.File+": missing, although the log refers to it")

	dir := backend.Dir(t.TempDir())
	writeFile(t, dir.Path("2024-01-01-00-00-00.deltafs"), "x")
	res, err = verify.Repository(t.Context(), dir, verify.Options{})
	require.ErrorIs(t, err, fault.Gap)
	require.ErrorContains(t, err, "holds no increment")
	require.Equal(t, []string{"2024-01-01-00-00-00.deltafs"}, res.Unpublished)
	require.False(t, res.OK)
}

func TestAnotherDatabaseIsRefused(t *testing.T) {
	w, other := newWorld(t), newWorld(t)
	w.grow(3)
	w.backup()
	other.now = other.now.AddDate(0, 0, 1)
	other.grow(5)
	other.repo = w.repo
	before := contents(t, w.repo)
	for _, with := range []func(*BackupOptions){func(*BackupOptions) {}, full, deep, adopt} {
		_, err := other.try(with)
		require.ErrorIs(t, err, fault.Diverged)
		require.Equal(t, 5, fault.ExitCode(err))
		require.ErrorContains(t, err, "another database")
		require.ErrorContains(t, err, other.data)
		require.Equal(t, "nothing was backed up", fault.Kept(err))
		require.Equal(t, before, contents(t, w.repo))
	}
}

func TestTheSameDatabaseElsewhereAfterAPack(t *testing.T) {
	w := newWorld(t)
	w.grow(8)
	w.backup()
	w.grow(8)
	w.backup()
	moved := w.data + ".moved"
	require.NoError(t, w.g.Pack(incrementsOf(t, w.repo)[0].Entry.Data.LastTID))
	require.NoError(t, os.WriteFile(moved, w.committed(), 0o644))
	res := w.backup(func(o *BackupOptions) { o.Data, o.Adopt = moved, true })
	require.Equal(t, "full", res.Action, "one tid that the repository knows is enough")
	require.True(t, res.Unasked)
	w.whole()
}

func TestTidsThatDoNotGrowAreAWarning(t *testing.T) {
	data := realFile(t, "tid-reduction.fs")
	dir := backend.Dir(t.TempDir())
	_, err := Backup(t.Context(), BackupOptions{Data: data, Repository: dir})
	require.NoError(t, err)
	res, err := verify.Repository(t.Context(), dir, verify.Options{})
	require.NoError(t, err)
	require.Len(t, res.Warnings, 1)
	require.Contains(t, res.Warnings[0], "FileStorage cannot pack such a file")
}
