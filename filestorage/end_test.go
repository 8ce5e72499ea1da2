package filestorage

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

// sized has the size that a function returns, whatever its bytes are.
type sized struct {
	io.ReaderAt
	size func() int64
}

func (s sized) Size() (int64, error) { return s.size(), nil }

func TestReadsThatEndBeforeTheSizeAreNoEndOfTheFile(t *testing.T) {
	f, err := NewFile(sized{memory("FS30"), func() int64 { return 1000 }}, "Data.fs")
	require.NoError(t, err)
	_, scanErr := f.Committed(t.Context(), MagicSize)
	_, _, lastErr := f.LastBefore(1000)
	_, recordErr := f.RecordAt(100)
	_, rawErr := io.ReadAll(f.Section(0, 1000))
	for _, err := range []error{scanErr, lastErr, recordErr, rawErr} {
		require.ErrorContains(t, err, "the file has 1000 bytes, but reading ends")
		require.False(t, isCorrupt(err))
	}
}

func TestAFileThatGrowsAfterEachReadHasAnEnd(t *testing.T) {
	now := memory("FS30")
	f := NewPart(sized{&now, func() int64 { now = append(now, 0); return int64(len(now)) }}, "Data.fs", MagicSize)
	n, err := f.ReadAt(make([]byte, 1000), 0)
	require.Equal(t, io.EOF, err)
	require.Equal(t, MagicSize+1, n)
}
