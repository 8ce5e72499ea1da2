package auditstate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/durable"
)

func newUsed(t *testing.T) Used {
	dir := t.TempDir()
	t.Setenv("XDG_STATE_HOME", filepath.Join(filepath.Dir(dir), "state"))
	u := Used{Data: filepath.Join(dir, "Data.fs")}
	require.NoError(t, errors.Join(os.WriteFile(u.Data, nil, 0o600), os.Chmod(filepath.Dir(dir), 0o755)))
	return u
}

func withoutRoot(t *testing.T) {
	if os.Getuid() == 0 {
		runtime.LockOSThread()
		t.Cleanup(runtime.UnlockOSThread)
		require.NoError(t, unix.Setfsuid(65534))
		t.Cleanup(func() { require.NoError(t, unix.Setfsuid(0)) })
	}
}

func TestShipmentsAtTheSameTimeAreAllRecorded(t *testing.T) {
	u := newUsed(t)
	target := func(i int) Of { return Of{Repository: "/repo", Copy: fmt.Sprint("/target", i)} }
	u.NoteRepository(t.Context(), "/repo")
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() { u.NoteTarget(t.Context(), target(i)) })
	}
	wg.Wait()
	u.NoteTarget(t.Context(), Of{Repository: "/target0", Copy: "/target8"})
	for i := range 9 {
		require.Equal(t, i < 8, u.Had(t.Context(), target(i)), i)
	}
	require.False(t, u.Had(t.Context(), OfOwn("/other")))
}

func TestADamagedRecordDeniesNothingAndIsWrittenAgain(t *testing.T) {
	u := newUsed(t)
	for _, ext := range []string{usedExt, usedExt + durable.TempSuffix} {
		require.NoError(t, os.WriteFile(u.Data+ext, []byte(`{"repos`), 0o600))
	}
	u.NoteNewHost(t.Context(), "/target")
	require.True(t, u.Had(t.Context(), OfOwn("/other")))
	require.False(t, u.IsNewHost(t.Context(), true))
	u.NoteRepository(t.Context(), "/repo")
	require.True(t, u.Had(t.Context(), OfOwn("/repo")))
	require.False(t, u.Had(t.Context(), OfOwn("/other")))
	require.NoFileExists(t, u.Data+usedExt+durable.TempSuffix)
}

func TestAHostIsNotNewWhereABackupCanLeaveNoRecord(t *testing.T) {
	u := newUsed(t)
	require.True(t, u.IsNewHost(t.Context(), true))
	require.False(t, u.IsNewHost(t.Context(), false))
	require.NoError(t, os.Chmod(filepath.Dir(u.Data), 0o555))
	t.Cleanup(func() { require.NoError(t, os.Chmod(filepath.Dir(u.Data), 0o755)) })
	withoutRoot(t)
	require.False(t, u.IsNewHost(t.Context(), true))
}

func TestAnotherUserGetsNoWarning(t *testing.T) {
	u := newUsed(t)
	require.NoError(t, os.Chmod(filepath.Dir(u.Data), 0o777))
	withoutRoot(t)
	defer durable.OnForeign(func(_ string, err error) { t.Error(err) })()
	u.NoteRepository(t.Context(), "/repo")
	require.NoError(t, os.Chmod(u.Data+usedExt, 0))
	require.False(t, u.Had(t.Context(), Of{Repository: "/repo", Copy: "/new"}))
}

func TestTheRecordKeepsTheNewestCopies(t *testing.T) {
	var ids []string
	for i := range maxUsed + 1 {
		require.True(t, add(&ids, fmt.Sprint("/", i)))
	}
	require.Len(t, ids, maxUsed)
	require.Equal(t, hashOf("/1"), ids[0])
}

func TestTheRecordsOfTwoUsersAddUp(t *testing.T) {
	u, state := newUsed(t), os.Getenv("XDG_STATE_HOME")
	target := Of{Repository: "/repo", Copy: "/target"}
	u.NoteRepository(t.Context(), "/repo")
	before, err := os.ReadFile(u.Data + usedExt)
	require.NoError(t, errors.Join(err, os.Mkdir(state, 0o700), os.Chmod(state, 0o777),
		os.Chmod(u.Data+usedExt, 0o666), os.Chmod(filepath.Dir(u.Data), 0o555)))
	t.Cleanup(func() { require.NoError(t, os.Chmod(filepath.Dir(u.Data), 0o755)) })
	withoutRoot(t)
	u.NoteTarget(t.Context(), target)
	later := strings.Replace(string(before), "]", `],"targets":["`+hashOf("/later")+`"]`, 1)
	require.NoError(t, os.WriteFile(u.Data+usedExt, []byte(later), 0o600))
	require.True(t, u.Had(t.Context(), target))
	require.True(t, u.Had(t.Context(), Of{Repository: "/repo", Copy: "/later"}))
	require.True(t, u.Lacks(t.Context(), "/other", true))
}

func TestAPartialWriteInTheStateDirectoryLosesNoCopy(t *testing.T) {
	u, state := newUsed(t), os.Getenv("XDG_STATE_HOME")
	require.NoError(t, errors.Join(os.Mkdir(state, 0o700), os.Chmod(state, 0o777),
		os.Chmod(filepath.Dir(u.Data), 0o555)))
	t.Cleanup(func() { require.NoError(t, os.Chmod(filepath.Dir(u.Data), 0o755)) })
	withoutRoot(t)
	u.NoteRepository(t.Context(), "/repo")
	target, partial := Of{Repository: "/repo", Copy: "/target"}, u.file("/repo")+durable.TempSuffix
	require.NoError(t, os.WriteFile(partial, []byte(`{"repos`), 0o600))
	require.True(t, u.Had(t.Context(), OfOwn("/repo")))
	require.False(t, u.Had(t.Context(), target))
	u.NoteTarget(t.Context(), target)
	require.True(t, u.Had(t.Context(), OfOwn("/repo")))
	require.True(t, u.Had(t.Context(), target))
	require.NoFileExists(t, partial)
}
