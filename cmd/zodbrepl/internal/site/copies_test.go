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
		got = append(got, row{c.Kind, filepath.Base(c.Local()), c.Key, keep.Last})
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
