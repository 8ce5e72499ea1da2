package auditstate

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

func TestAReachThatCannotBeReadIsNotForgotten(t *testing.T) {
	dir, r := t.TempDir(), Reach{Stamp: "2026-03-01-12-00-00"}
	of := Of{Repository: backend.Dir(dir), Copy: dir}
	require.NoError(t, errors.Join(os.Chmod(dir, 0o777), os.Chmod(filepath.Dir(dir), 0o755),
		of.ReplaceReaches(t.Context(), nil, []Reach{r})))
	name, _ := of.encode(t.Context(), r)
	record := of.Repository.Path(name)
	require.NoError(t, errors.Join(os.Chmod(record, 0), os.Chmod(filepath.Dir(record), 0o777)))
	if os.Getuid() == 0 {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		require.NoError(t, unix.Setfsuid(65534))
		defer func() { require.NoError(t, unix.Setfsuid(0)) }()
	}
	_, err := of.Reaches(t.Context())
	require.Contains(t, fault.Next(err), record)
	require.FileExists(t, record)
}
