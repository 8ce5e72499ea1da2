package codec

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// Any stored gzip reads as with the plain reader.
func FuzzReadGzip(f *testing.F) {
	for _, n := range []int{0, 1, 5000} {
		f.Add(stored(f, Gzip{}, testkit.Text(n), 1000))
	}
	two := append(stored(f, Gzip{}, testkit.Text(10), 10), stored(f, Gzip{}, testkit.Text(20), 20)...)
	f.Add(two)
	f.Add(two[:len(two)-3])
	f.Add(append(bytes.Clone(two), 0))
	f.Add(stored(f, Gzip{}, make([]byte, 1<<20), 1<<20))
	for _, claim := range []int{0, 30, len(two), maxStored} {
		f.Add(append(claiming(testkit.Text(10), claim), two...))
		f.Add(append(bytes.Clone(two), claiming(testkit.Text(10), claim)...))
	}
	f.Add(slices.Concat(two, testkit.ForeignGzip(testkit.Text(10), gzip.Header{Name: "x"}), two))
	f.Fuzz(func(t *testing.T, b []byte) {
		sameAsPlain(t, func() io.Reader { return bytes.NewReader(b) }, 4*MemberSize, "")
	})
}

// Stored zstd that reads without error reads the same with any zstd.
func FuzzReadZstd(f *testing.F) {
	for _, n := range []int{0, 1, 5000} {
		f.Add(stored(f, Zstd{}, testkit.Text(n), 1000))
	}
	two := [][]byte{frame(testkit.Text(10)), frame(testkit.Text(20))}
	f.Add(ended(two...))
	f.Add(append(ended(two...), 0))
	f.Add(slices.Concat(two...))
	f.Add(ended(frame(make([]byte, 1<<20))))
	f.Fuzz(func(t *testing.T, b []byte) {
		got := readWith(ourZstd, bytes.NewReader(b), 4*frameSize)
		if got.err == nil && len(got.raw) < 4*frameSize {
			d, err := zstd.NewReader(bytes.NewReader(b))
			require.NoError(t, err)
			defer d.Close()
			plain, err := io.ReadAll(d)
			require.NoError(t, err)
			testkit.RequireSame(t, plain, got.raw)
		}
	})
}
