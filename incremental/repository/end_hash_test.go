package repository

import (
	"bytes"
	"crypto/sha256"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/testing/testkit"
)

func TestEndHashes(t *testing.T) {
	raw := testkit.Text(3*EndHashSpan + 11)
	for _, end := range []int64{0, 1, 4, EndHashSpan - 1, EndHashSpan, EndHashSpan + 1, 2*EndHashSpan + 5,
		int64(len(raw))} {
		h, err := HashEnd(bytes.NewReader(raw), end)
		require.NoError(t, err)
		require.Equal(t, history.Hash(sha256.Sum256(raw[max(0, end-EndHashSpan):end])), h)
		for _, piece := range []int{1, 1000, EndHashSpan, EndHashSpan + 1, len(raw)} {
			if piece == 1 && end > 2*EndHashSpan {
				continue
			}
			var stream EndHasher
			for rest := raw[:end]; len(rest) > 0; {
				n := min(piece, len(rest))
				_, err := stream.Write(rest[:n])
				require.NoError(t, err)
				rest = rest[n:]
			}
			require.Equal(t, h, stream.EndHash(), "end %d in pieces of %d", end, piece)
		}
		if end == 0 {
			continue
		}
		_, err = HashEnd(bytes.NewReader(raw[:end-1]), end)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "a file that is too short")
		_, err = HashEnd(failingAt{inMemory(raw), end - 1, testkit.ErrBroken}, end)
		require.ErrorIs(t, err, testkit.ErrBroken, "a disk that fails is no other history")
	}
}

func TestStamps(t *testing.T) {
	for _, s := range []string{"", "2024-01-01", "2024-01-01-00-00-0", "2024-1-01-00-00-00", "2024-01-01-24-00-00",
		"2024-01-01-00-00-60", "2024-01-01T00-00-00", " 2024-01-01-00-00-00", "2024-01-01-00-00-00 ",
		"12024-01-01-00-00-00", "2023-02-29-00-00-00", "2024-01-01-00-00-0٣", "2024-01-01-00-00-00.5",
		"+024-01-01-00-00-00"} {
		_, err := ParseStamp(s)
		require.Error(t, err, "%q", s)
	}
	s, err := ParseStamp("2024-02-29-23-59-59")
	require.NoError(t, err)
	require.Equal(t, Stamp("2024-03-01-00-00-00"), s.Next(time.Unix(0, 0)))
	require.Equal(t, s, StampAt(s.Time()))
}
