package standby

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

// steps counts the steps of progress.
type steps struct {
	unobserved
	n int
}

func (s *steps) Moved() { s.n++ }

// Reading Data.fs is progress also when nothing comes from the source: adopting or indexing a large one takes long.
func TestEveryReadIsProgress(t *testing.T) {
	o := &steps{}
	r := observedFile{memoryFile(make([]byte, 100)), o}
	for i := range 5 {
		_, err := r.ReadAt(make([]byte, 10), int64(i))
		require.NoError(t, err)
		require.Equal(t, i+1, o.n)
	}

	dir := backend.Dir(t.TempDir())
	require.NoError(t, os.WriteFile(dir.Path("file"), make([]byte, 1<<20), 0o600))
	o.n = 0
	src := backend.Answering(dir, backend.Limits{Moved: o.Moved})
	f, err := src.Open(context.Background(), "file")
	require.NoError(t, err)
	require.Equal(t, 1, o.n)
	_, err = io.ReadAll(f)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.Greater(t, o.n, 4)
	o.n = 0
	_, err = src.List(context.Background(), "")
	require.NoError(t, err)
	require.Equal(t, 1, o.n)
	require.Equal(t, dir.String(), src.String())
}

type memoryFile []byte

func (m memoryFile) ReadAt(b []byte, off int64) (int, error) {
	return strings.NewReader(string(m)).ReadAt(b, off)
}
func (m memoryFile) Size() (int64, error) { return int64(len(m)), nil }
