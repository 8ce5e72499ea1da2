package streams

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// changing has other content from its second read on.
type changing struct{ now, then []byte }

func (c *changing) ReadAt(p []byte, off int64) (int, error) {
	r := bytes.NewReader(c.now)
	c.now = c.then
	return r.ReadAt(p, off)
}

func TestTwiceReturnsOnlyWhatTwoReadsAgreeOn(t *testing.T) {
	for _, size := range []int{1, piece - 1, piece, piece + 1, 2 * piece} {
		good := bytes.Repeat([]byte("abcdefg"), size)[:size]
		for beyond, end := range map[int]error{0: nil, 1: io.EOF, 2 * piece: io.EOF} {
			p := make([]byte, size+beyond)
			n, err := ReadTwice(bytes.NewReader(good), "file").ReadAt(p, 0)
			require.Equal(t, end, err)
			require.True(t, bytes.Equal(good, p[:n]))
			for _, bad := range [][]byte{nil, good[:size-1], append(bytes.Clone(good[:size-1]), 'x')} {
				for _, c := range []changing{{good, bad}, {bad, good}} {
					n, err := ReadTwice(&c, "file").ReadAt(p, 0)
					require.ErrorContains(t, err, "two reads of file differ")
					require.Zero(t, n)
				}
			}
		}
	}
}
