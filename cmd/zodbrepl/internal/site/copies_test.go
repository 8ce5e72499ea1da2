package site

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// configured returns a database with two targets and a retention, as a command that knows only its repository has it.
func configured(t *testing.T, r Retention) Database {
	dir := t.TempDir()
	file := Settings{Name: "main", Data: filepath.Join(dir, "Data.fs"), Repository: Parse(filepath.Join(dir, "repo")),
		Targets: ParseAll([]string{"file:///mnt/a?key=/etc/a.key", "file:///mnt/b?keep-last=9"}),
		From:    Parse("/mnt/followed")}
	s := Site{File: func() ([]Settings, error) { return []Settings{file}, nil },
		ReadRetention: func(name string) (Retention, error) {
			require.Equal(t, "main", name)
			return r, nil
		}}
	db, err := s.Resolve(Selection{Use: Examines, Selected: &file, Options: Settings{Repository: file.Repository}})
	require.NoError(t, err)
	return db
}

func TestACommandWithoutTargetsGetsEachCopyWithItsKeyAndPolicy(t *testing.T) {
	db := configured(t, Retention{Keep: retention.Keep{Last: 2}})
	copies, err := db.Copies(t.Context(), Own|Target|Remembered|Followed)
	require.NoError(t, err)

	type row struct {
		kind      Kind
		name, key string
		last      int
	}
	var got []row
	for _, c := range copies {
		keep, err := c.Keep()
		require.NoError(t, err)
		got = append(got, row{c.Kind, filepath.Base(c.Dir), c.Key, keep.Last})
	}
	require.Equal(t, []row{{Own, "repo", "", 2}, {Target, "a", "/etc/a.key", 2}, {Target, "b", "", 9},
		{Followed, "followed", "", 2}}, got)
}

func TestATargetThatNobodyPrunesGetsAllChains(t *testing.T) {
	for _, prunes := range []bool{false, true} {
		db := configured(t, Retention{Keep: retention.Keep{Last: 2}, PrunesTargets: prunes})
		targets, err := db.Copies(t.Context(), Target)
		require.NoError(t, err)
		require.Equal(t, prunes, targets[0].Policies().OfShip != nil)
		require.NotNil(t, targets[1].Policies().OfShip, "its URL has a rule")
	}
}

func TestTwoSitesInOneProcessHaveTheirOwnNamesAndClocks(t *testing.T) {
	then := time.Date(2024, 3, 1, 10, 0, 0, 0, time.UTC)
	a := Site{NodeName: "a", Clock: clock.Stopped(then)}.Context(t.Context())
	b := Site{NodeName: "b"}.Context(a)

	require.Equal(t, then, clock.Now(a))
	require.Greater(t, clock.Now(b), then)
	name, err := nodename.Get(a)
	require.NoError(t, err)
	require.Equal(t, "a", name)
	name, err = nodename.Get(b)
	require.NoError(t, err)
	require.Equal(t, "b", name)
}

// A live backup prunes for months with the database that it has resolved at its start.
func TestALaterStepHasTheTargetsAndRulesThatTheFileHasNow(t *testing.T) {
	db := configured(t, Retention{Keep: retention.Keep{Last: 2}})
	started, err := db.Copies(t.Context(), Target)
	require.NoError(t, err)
	edited := db.Configured
	edited.Targets = ParseAll([]string{"file:///mnt/a?key=/etc/a.key&keep-yearly=10", "/mnt/c"})
	db.Site.File = func() ([]Settings, error) { return []Settings{edited}, nil }

	keep, err := db.CopyAt(Target, started[0].Address).Keep()
	require.NoError(t, err)
	require.Equal(t, retention.Keep{Yearly: 10}, keep)
	step, err := db.For(Examines)
	require.NoError(t, err)
	targets, err := step.Copies(t.Context(), Target)
	require.NoError(t, err)
	require.Equal(t, "/mnt/c", targets[1].Local())

	db.Site.File = func() ([]Settings, error) { return nil, nil }
	_, err = db.For(Examines)
	require.ErrorContains(t, err, `no database "main"`)
	_, err = db.CopyAt(Target, started[0].Address).Keep()
	require.Error(t, err)
}

func TestAShipmentWithinAnotherCommandHasTheKeyOfItsDataFS(t *testing.T) {
	dir := t.TempDir()
	data := filepath.Join(dir, "Data.fs")
	s := Site{
		Environment: Settings{Data: data, Repository: Parse(dir + "/own"), Targets: ParseAll([]string{"/mnt/a"})},
		File: func() ([]Settings, error) {
			return []Settings{{Name: "main", Data: data, Key: "/etc/a.key", Repository: Parse(dir + "/other")}}, nil
		}}
	db, err := s.Resolve(Selection{Use: Examines, Options: Settings{Repository: s.Environment.Repository}})
	require.NoError(t, err)

	step, err := db.For(Ships)
	require.NoError(t, err)
	require.Equal(t, "/etc/a.key", step.Targets[0].Key)
}
