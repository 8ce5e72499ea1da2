package standby

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

func TestNoServerIsWaitedForForEver(t *testing.T) {
	data := filepath.Join(t.TempDir(), "Data.fs")
	lock, err := filestorage.AcquireLock(data)
	require.NoError(t, err)
	require.NoError(t, lock.Release())
	require.ErrorContains(t, serves(t.Context(), data, lockedAt(data), time.Millisecond, 0),
		"no process has opened Data.fs within 1ms")
}

// The command that starts a server may end long before the server opens Data.fs.
func TestAServerHasTimeToOpenDataFsAndMustKeepItOpen(t *testing.T) {
	for name, c := range map[string]struct {
		stays time.Duration
		says  string
	}{
		"it stays": {time.Minute, ""},
		"it ends":  {settles / 2, "a process opened Data.fs and then exited"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				data := filepath.Join(t.TempDir(), "Data.fs")
				served := make(chan error)
				go func() { served <- serves(t.Context(), data, lockedAt(data), opens, settles) }()
				time.Sleep(opens - time.Second)
				lock, err := filestorage.AcquireLock(data)
				require.NoError(t, err)
				time.Sleep(c.stays)
				require.NoError(t, lock.Release())
				if err := <-served; c.says == "" {
					require.NoError(t, err)
				} else {
					require.EqualError(t, err, c.says)
				}
			})
		})
	}
}
