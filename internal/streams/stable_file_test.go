package streams

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func TestEveryReadReturnsTheBytesOfTheFirstOrFails(t *testing.T) {
	want := testkit.Noise(3*block + 100)
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	require.NoError(t, err)
	defer f.Close()
	_, err = f.Write(want)
	require.NoError(t, err)
	s, err := NewStableFile(f)
	require.NoError(t, err)
	edges := []int{0, 1, block - 1, block, 2*block + 1, 3 * block, len(want)}
	for i, from := range edges {
		for _, to := range edges[i+1:] {
			got := make([]byte, to-from)
			_, err := s.ReadAt(got, int64(from))
			require.NoError(t, err)
			testkit.RequireSame(t, want[from:to], got)

			_, err = f.WriteAt([]byte{^want[to-1]}, int64(to-1))
			require.NoError(t, err)
			_, err = s.ReadAt(got, int64(from))
			require.ErrorContains(t, err, "changed while it was read")
			_, err = f.WriteAt(want, 0)
			require.NoError(t, err)
		}
	}
	n, err := s.ReadAt(make([]byte, 2*block), 3*block)
	require.Equal(t, io.EOF, err)
	require.Equal(t, 100, n)
	require.NoError(t, f.Truncate(block))
	_, err = s.ReadAt(make([]byte, 1), block)
	require.ErrorContains(t, err, "changed while it was read")
}
