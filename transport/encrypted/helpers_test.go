package encrypted

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

const (
	entryName     = "log/00001-0000000001"
	nextEntry     = "log/00001-0000000002"
	dataName      = "2026-01-02-03-04-05.fsz"
	quarantineDir = "quarantine-2026-02-01-00-00-00/"
)

// site is a directory with a pair of keys.
type site struct {
	backend.Dir
	writerKey, recoveryKey *Key
}

func newSite(t testing.TB) site {
	keys := t.TempDir()
	recovery, err := Generate(keys)
	require.NoError(t, err)
	writer, err := ReadKey(filepath.Join(keys, WriterFile))
	require.NoError(t, err)
	return site{backend.Dir(t.TempDir()), writer, recovery}
}

// sibling returns another target with the same keys.
func (s site) sibling(t *testing.T) site {
	s.Dir = backend.Dir(t.TempDir())
	return s
}

func (s site) writer() backend.Place { return New(s.Dir, s.writerKey, s.String()) }
func (s site) reader() backend.Place { return New(s.Dir, s.recoveryKey, s.String()) }

// stored returns all files as they are on the disk.
func (s site) stored(t *testing.T) map[string][]byte {
	files := map[string][]byte{}
	require.NoError(t, fs.WalkDir(os.DirFS(s.String()), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[name], err = os.ReadFile(s.Path(name))
		}
		return err
	}))
	return files
}

// plant stores a file without a key.
func (s site) plant(t *testing.T, name string, content []byte) {
	require.NoError(t, os.MkdirAll(filepath.Dir(s.Path(name)), 0o700))
	require.NoError(t, os.WriteFile(s.Path(name), content, 0o600))
}

func write(t *testing.T, p backend.Place, name string, content []byte) {
	t.Helper()
	require.NoError(t, backend.WriteFile(t.Context(), p, name, content))
}

func read(t *testing.T, p backend.Place, name string) ([]byte, error) {
	return backend.ReadSmall(t.Context(), p, name, 64<<20)
}

func requireFile(t *testing.T, p backend.Place, name string, want []byte) {
	t.Helper()
	got, err := read(t, p, name)
	require.NoError(t, err)
	require.True(t, string(want) == string(got), "%s has other content", name)
}
