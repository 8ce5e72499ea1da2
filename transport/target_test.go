package transport

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func TestNamesOfTargets(t *testing.T) {
	wd, err := os.Getwd()
	require.NoError(t, err)
	for _, c := range []struct{ where, path string }{
		{"/mnt/bms2/zodb", "/mnt/bms2/zodb"},
		{"/mnt/bms2/../vault//zodb/", "/mnt/vault/zodb"},
		{"relative/dir", filepath.Join(wd, "relative/dir")},
		{"./host:dir", filepath.Join(wd, "host:dir")},
		{"/a:b/c", "/a:b/c"},
		{"with a space, ? and #", filepath.Join(wd, "with a space, ? and #")},
		{"file:///mnt/zodb", "/mnt/zodb"},
		{"FILE:///mnt/zodb/", "/mnt/zodb"},
		{"file://localhost/mnt/zodb", "/mnt/zodb"},
		{"file:///mnt/a%20b%3F%23c", "/mnt/a b?#c"},
		{"file:///mnt/a b", "/mnt/a b"},
		{"file:///", "/"},
	} {
		t.Run(c.where, func(t *testing.T) {
			require.NoError(t, CheckTarget(c.where))
			require.Equal(t, c.path, LocalDir(c.where))
			require.Equal(t, c.path, TargetName(c.where))
		})
	}
}

func TestNamesThatAreNoTargets(t *testing.T) {
	for _, c := range []struct{ name, where, says string }{
		{"nothing", "", "empty"},
		{"a file URL with another host", "file://bms2/mnt/zodb", `host, "bms2"`},
		{"a file URL with a port", "file://localhost:22/mnt", "host"},
		{"a file URL with a user", "file://me@localhost/mnt", "host"},
		{"a file URL without a path", "file://", "absolute path"},
		{"a file URL with a relative path", "file://mnt", `host, "mnt"`},
		{"a file URL with one slash", "file:/mnt/zodb", "looks like a host or a scheme"},
		{"a query", "file:///mnt/zodb?mode=fast", "%3F"},
		{"an empty query", "file:///mnt/zodb?", "%3F"},
		{"a fragment", "file:///mnt/zodb#1", "%23"},
		{"an empty fragment", "file:///mnt/zodb#", "%23"},
		{"a bad escape", "file:///mnt/%zz", "invalid URL escape"},
		{"an escaped byte 0", "file:///mnt/%00", "NUL byte"},
		{"a byte 0", "/mnt/\x00", "NUL byte"},
		{"an unknown scheme", "gopher://bms2/mnt", `unknown scheme "gopher"`},
		{"no scheme", "://bms2/mnt", "unknown scheme"},
		{"rsync's form", "bms2:/mnt/zodb", "looks like a host"},
		{"rsync's form with a user", "zope@bms2:zodb", "looks like a host"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := CheckTarget(c.where)
			require.ErrorIs(t, err, fault.Usage)
			require.ErrorContains(t, err, c.says)
			require.NotEmpty(t, fault.Next(err))
			require.Empty(t, LocalDir(c.where))
			require.Equal(t, c.where, TargetName(c.where))
			_, err = Open(c.where, Options{})
			require.ErrorIs(t, err, fault.Usage)
		})
	}
}

func FuzzParseTarget(f *testing.F) {
	for _, s := range []string{"", "/mnt/zodb", "file:///mnt/a%20b", "file://localhost/x", "file://h/x?y#z", "bms2:/x",
		"x://", "file:///%00", "\x00", "sftp://zope@bms2:2222/srv/increments", "sftp://bms2/~/increments",
		"sftp://bms2/~", "SFTP://[::1]:22/%20", "sftp://a:b@c/d", "sftp://-o/x"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, where string) {
		at, _, err := parse(where)
		if err != nil {
			require.ErrorIs(t, err, fault.Usage)
			require.Zero(t, at)
			return
		}
		// What it is taken for must be taken for the same, also by a run elsewhere.
		again, _, err := parse(TargetName(where))
		require.NoError(t, err)
		require.Equal(t, at.dir, again.dir)
		require.Equal(t, at.name, again.name)
		path := at.dir
		if path != "" {
			require.True(t, filepath.IsAbs(path))
			require.Equal(t, filepath.Clean(path), path)
		} else {
			remote := remoteOf(t, where)
			path = remote.Path
			require.NotEmpty(t, path)
			require.NotEmpty(t, remote.Host)
			require.NotEqual(t, byte('-'), remote.Host[0])
			remote.Host = strings.ToLower(remote.Host) // a name is the same for every spelling
			require.Equal(t, remote, remoteOf(t, at.name))
		}
		require.NotContains(t, path, "\x00")
	})
}

// list opens a place, lists it, and closes it again.
func list(t *testing.T, where string, o Options) error {
	t.Helper()
	place, err := Open(where, o)
	require.NoError(t, err)
	_, err = place.List(t.Context(), "")
	require.NoError(t, place.Close())
	return err
}

func TestTargetsThatCannotBeOpened(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	require.NoError(t, os.WriteFile(file, nil, 0o644))
	err := list(t, filepath.Join(dir, "missing"), Options{})
	require.ErrorContains(t, err, "does not exist")
	require.NoDirExists(t, filepath.Join(dir, "missing"))
	err = list(t, file, Options{})
	require.ErrorContains(t, err, "not a directory")
}

func someStatus() repository.StandbyStatus {
	a := repository.StandbyStatus{Node: uuid.NewString(), Host: "bms2/../x", Data: "/srv/Data.fs", Lineage: "l",
		Epoch: 3, Role: "standby", Applied: time.Date(2024, 3, 1, 10, 0, 1, 2, time.UTC), Condition: "current",
		Updated: time.Date(2024, 3, 1, 10, 0, 2, 0, time.UTC)}
	a.Entry = history.Ref{Name: history.Name{Epoch: 3, Number: 7}, SHA256: history.Hash{1}}
	a.Position, a.LastTID, a.EndHash = 4711, filestorage.TID(7), history.Hash{9}
	return a
}

func TestAStandbyStatusComesBackAsItWasSent(t *testing.T) {
	target, err := Open(t.TempDir(), Options{})
	require.NoError(t, err)
	a, b := someStatus(), someStatus()
	b.Data, b.Condition, b.Message = "/srv/other/Data.fs", "gap", strings.Repeat("ä", 1000)
	for range 2 { // the second replaces the first
		a.Position++
		require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, a))
		require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, b))
		statuses, problems, err := repository.ReadStandbyStatuses(t.Context(), target)
		require.NoError(t, err)
		require.Empty(t, problems)
		require.ElementsMatch(t, []repository.StandbyStatus{a, b}, statuses)
	}
	entries, err := target.List(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, entries, 1, "the directory of the statuses")
}
