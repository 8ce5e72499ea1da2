package durable

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestAnOpenWaitsForALeaseThatIsRecalled(t *testing.T) {
	dir, err := OpenDir(t.TempDir())
	require.NoError(t, err)
	defer dir.Close()
	path := filepath.Join(dir.Name(), "journal")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	for name, open := range map[string]func() (*os.File, error){
		"Open":        func() (*os.File, error) { return Open(path, os.O_RDWR, 0) },
		"OpenAt":      func() (*os.File, error) { return OpenAt(dir, "journal", os.O_RDWR, 0) },
		"OpenBeneath": func() (*os.File, error) { return OpenBeneath(dir, "journal", os.O_RDONLY) },
	} {
		synctest.Test(t, func(t *testing.T) {
			server, err := os.Open(path)
			require.NoError(t, err)
			_, err = unix.FcntlInt(server.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
			require.NoError(t, err)
			begun := time.Now()
			time.AfterFunc(time.Second, func() { server.Close() })
			f, err := open()
			require.NoError(t, err, name)
			require.GreaterOrEqual(t, time.Since(begun), time.Second, name)
			f.Close()
		})
	}
}
