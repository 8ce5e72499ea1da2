package heal_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/testkit"
)

const full = "2026-01-01-00-00-00.fsz"

var content = bytes.Repeat([]byte("good"), 1<<18)

func newOptions(t *testing.T, name string) heal.Options {
	own, from := backend.Dir(t.TempDir()), backend.Dir(t.TempDir())
	require.NoError(t, backend.WriteFile(t.Context(), from, name, content))
	return heal.Options{Place: own, Local: own, From: from, Restored: func(string) {}}
}

func TestABackupCanRunWhileAFileIsCopiedAndChecked(t *testing.T) {
	for _, name := range []string{full, "blobs/01/0000000000000001.03f8705b00000000"} {
		o := newOptions(t, name)
		require.NoError(t, backend.WriteFile(t.Context(), o.Local, name+".tmp", []byte("of a killed run")))
		copied, checked := false, 0
		o.Progress = func(done, size int64) {
			require.NoError(t, repository.TryLock(t.Context(), o.Local))
			copied = done == size
		}
		check := func(src backend.Source) error {
			require.NoError(t, repository.TryLock(t.Context(), o.Local))
			got, err := backend.ReadSmall(t.Context(), src, name, 2<<20)
			require.NoError(t, err)
			require.Equal(t, content, got)
			checked++
			return nil
		}

		require.NoError(t, heal.New(o.Place, o).Replace(t.Context(), name, check))
		require.True(t, copied)
		require.Equal(t, 1, checked)
		require.NoError(t, check(o.Place))
		require.NoFileExists(t, o.Local.Path(name+".tmp"))
		fi, err := os.Stat(o.Local.Path(name))
		require.NoError(t, err)
		require.EqualValues(t, backend.FileMode, fi.Mode())
	}
}

func TestACopyThatIsDamagedOnArrivalLeavesNothing(t *testing.T) {
	o := newOptions(t, full)
	err := heal.New(o.Place, o).Replace(t.Context(), full, func(backend.Source) error { return errors.New("a bit") })
	require.ErrorContains(t, err, "is damaged on arrival")
	left, err := filepath.Glob(o.Local.Path("*.fsz*"))
	require.NoError(t, err)
	require.Empty(t, left)
}

// A link fails across file systems, as when blobs/ is on a disk of its own.
func TestAStagedFileThatCannotBeLinkedIsCopiedAndCheckedAgain(t *testing.T) {
	o := newOptions(t, full)
	o.Place = backend.Dir(testkit.OtherDisk(t))

	checked := 0
	check := func(src backend.Source) error {
		got, err := backend.ReadSmall(t.Context(), src, full, 2<<20)
		require.Equal(t, content, got)
		checked++
		return err
	}
	require.NoError(t, heal.New(o.Place, o).Replace(t.Context(), full, check))
	require.Equal(t, 2, checked)
	require.NoError(t, check(o.Place))
}
