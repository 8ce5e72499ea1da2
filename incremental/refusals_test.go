package incremental

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testkit"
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
		res, err := Verify(t.Context(), w.repo, VerifyOptions{})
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
		require.NoError(t, os.Symlink("victim", w.repo.Path(lockName)))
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
		require.NoError(t, os.Symlink("victim", w.repo.Path(string(StampAt(w.now))+".fsz.tmp")))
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
		dat := names(t, w.repo, datExt)[0]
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
	res, err := Verify(t.Context(), w.repo, VerifyOptions{})
	require.NoError(t, err)
	require.Equal(t, []string{other}, res.Unpublished)
	w.grow(1)
	require.Equal(t, "delta", w.backup().Action)
	w.whole()
	require.FileExists(t, w.repo.Path(other+quarantineExt))
}

func TestThingsWithoutTheirOtherHalf(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	w.grow(1)
	last := w.backup()
	require.NoError(t, os.Remove(w.repo.Path(last.File)))
	res, err := Verify(t.Context(), w.repo, VerifyOptions{})
	require.ErrorIs(t, err, fault.Gap)
	require.Contains(t, strings.Join(res.Problems, "\n"),
		last.File+": missing, although log/00001-0000000002 names it")

	dir := backend.Dir(t.TempDir())
	writeFile(t, dir.Path("2024-01-01-00-00-00.deltafs"), "x")
	res, err = Verify(t.Context(), dir, VerifyOptions{})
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

// notExactly are documents that are nearly the good one, by name.
func notExactly(good string) map[string]string {
	body := strings.TrimPrefix(strings.TrimSpace(good), "{")
	return map[string]string{
		"nothing":                    "",
		"half of it":                 good[:len(good)/2],
		"null":                       "null",
		"an empty object":            "{}",
		"a list of it":               "[" + good + "]",
		"an unknown field":           `{"extra": 1, ` + body,
		"a second one behind it":     good + good,
		"a bracket behind it":        good + "}",
		"a key twice":                `{"epoch": 1, ` + body,
		"a key twice, in other case": `{"EPOCH": 1, ` + body,
	}
}

// someStatus is that of a standby.
func someStatus() StandbyStatus {
	entry := history.Ref{Name: history.Name{Epoch: 2, Number: 7}, SHA256: history.Hash{1}}
	return StandbyStatus{Node: uuid.NewString(), Host: "bms2", Data: "/srv/zeo/Data.fs", Lineage: "l", Epoch: 2,
		Role: "standby", Boundary: Boundary{entry,
			history.Boundary{Position: 100, LastTID: 9, EndHash: history.Hash{1, 2, 3}}},
		Applied: time.Unix(5, 0).UTC(), Condition: "current", Updated: time.Unix(6, 0).UTC()}
}

func TestAStandbyStatusThatIsNotExactlyOneIsAProblem(t *testing.T) {
	good := someStatus()
	encoded := func(change func(*StandbyStatus)) string {
		a := good
		change(&a)
		b, err := json.Marshal(a)
		require.NoError(t, err)
		return string(b)
	}
	docs := notExactly(encoded(func(*StandbyStatus) {}))
	docs["no role"] = encoded(func(a *StandbyStatus) { a.Role = "" })
	docs["another role"] = encoded(func(a *StandbyStatus) { a.Role = "king" })
	docs["an epoch below 0"] = encoded(func(a *StandbyStatus) { a.Epoch = -1 })
	docs["a position before the first transaction"] = encoded(func(a *StandbyStatus) { a.Position = 3 })
	docs["a position that no FileStorage reaches"] = encoded(func(a *StandbyStatus) { a.Position = 1<<48 + 1 })
	docs["no end hash"] = encoded(func(a *StandbyStatus) { a.EndHash = history.Hash{} })
	docs["of another node"] = encoded(func(a *StandbyStatus) { a.Node = uuid.NewString() })
	docs["good"] = encoded(func(*StandbyStatus) {})
	docs["good, and nothing applied so far"] = encoded(func(a *StandbyStatus) {
		a.Lineage, a.Epoch, a.Boundary = "", 0, Boundary{}
	})
	for name, doc := range docs {
		t.Run(name, func(t *testing.T) {
			dir := backend.Dir(t.TempDir())
			require.NoError(t, os.Mkdir(dir.Path(standbyDir), 0o755))
			writeFile(t, dir.Path(good.name()), doc)
			statuses, problems, err := ReadStandbyStatuses(t.Context(), dir)
			require.NoError(t, err)
			require.Len(t, append(problems, make([]Problem, len(statuses))...), 1)
			require.Equal(t, strings.HasPrefix(name, "good"), len(statuses) == 1)
		})
	}
}

func TestStandbyStatuses(t *testing.T) {
	dir := backend.Dir(t.TempDir())
	statuses, problems, err := ReadStandbyStatuses(t.Context(), dir)
	require.NoError(t, err)
	require.Empty(t, append(problems, make([]Problem, len(statuses))...), "no standby has ever followed it")
	a, other := someStatus(), someStatus()
	other.Host, other.Data = "../b ms/3\n", "/elsewhere"
	for _, x := range []StandbyStatus{a, other, a} {
		require.NoError(t, WriteStandbyStatus(t.Context(), dir, x))
	}
	broken := uuid.NewString()
	writeFile(t, dir.Path(standbyDir+"/"+broken), "{")
	writeFile(t, dir.Path(standbyDir+"/"+a.Node+".tmp"), "{")
	statuses, problems, err = ReadStandbyStatuses(t.Context(), dir)
	require.NoError(t, err)
	require.ElementsMatch(t, []StandbyStatus{a, other}, statuses)
	require.Len(t, problems, 1)
	require.Equal(t, standbyDir+"/"+broken, problems[0].File)
}

func TestTidsThatDoNotGrowAreAWarning(t *testing.T) {
	data := realFile(t, "tid-reduction.fs")
	dir := backend.Dir(t.TempDir())
	_, err := Backup(t.Context(), BackupOptions{Data: data, Repository: dir})
	require.NoError(t, err)
	res, err := Verify(t.Context(), dir, VerifyOptions{})
	require.NoError(t, err)
	require.Len(t, res.Warnings, 1)
	require.Contains(t, res.Warnings[0], "FileStorage cannot pack such a file")
}
