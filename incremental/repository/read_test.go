package repository

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/codec"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/testing/testkit"
)

func TestAWrongBitIsFoundAnywhereInALargeIncrement(t *testing.T) {
	raw := bytes.Repeat(testkit.Text(100_003), 40)
	inc := increment(raw, raw, codec.None{})
	read := func() error { return inc.Decode(t.Context(), "here", bytes.NewReader(raw), io.Discard, 0) }
	require.NoError(t, read())
	for _, at := range []int{0, 2*streams.TreePiece - 1, len(raw) - 1} {
		raw[at] ^= 1
		require.ErrorIs(t, read(), fault.Corrupt, "at %d", at)
		raw[at] ^= 1
	}
}
