package legacy_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/codec"
)

// seekable returns a file with a frame for each part.
func seekable(t require.TestingT, parts ...[]byte) (file []byte) {
	enc, err := zstd.NewWriter(nil, zstd.WithSingleSegment(true), zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	add, table := binary.LittleEndian.AppendUint32, []byte(nil)
	for _, raw := range parts {
		frame := enc.EncodeAll(raw, nil)
		file, table = append(file, frame...), add(add(table, uint32(len(frame))), uint32(len(raw)))
	}
	table = add(append(add(table, uint32(len(parts))), 0), 0x8F92EAB1)
	return append(add(add(file, 0x184D2A5E), uint32(len(table))), table...)
}

func decode(file []byte) ([]byte, error) {
	r, err := codec.Zstd{}.NewReader(bytes.NewReader(file), 1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// Compressed, repeated and stored blocks.
var parts = [][]byte{bytes.Repeat([]byte("a page "), 40000), make([]byte, 300<<10), []byte("x")}

func TestAZstdFileIsReadOnlyIfItIsWhole(t *testing.T) {
	file := seekable(t, parts...)
	raw, err := decode(file)
	require.NoError(t, err)
	require.Equal(t, slices.Concat(parts...), raw)
	for size := range len(file) {
		_, err := decode(file[:size])
		require.Error(t, err, "cut to %d bytes", size)
	}
	_, err = decode(append(slices.Clone(file), 0))
	require.ErrorContains(t, err, "does not end the file")
	withoutFirst := file[len(seekable(t, parts[0]))-25:]
	_, err = decode(withoutFirst)
	require.ErrorContains(t, err, "does not match")
}

func FuzzZstd(f *testing.F) {
	f.Add(seekable(f, parts...))
	f.Fuzz(func(t *testing.T, file []byte) {
		raw, err := decode(file)
		if err != nil {
			return
		}
		dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
		require.NoError(t, err)
		defer dec.Close()
		want, err := dec.DecodeAll(file, nil)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, raw))
	})
}
