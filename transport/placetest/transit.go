package placetest

import (
	"bytes"
	"cmp"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

// These tests use a place as shipping does, and only through its interface.

// sizes are those of a file that is sent at once, and of one that is sent in parts.
func (p Place) sizes() []int { return []int{1000, cmp.Or(p.Large, large()) + 17} }

func contractTransit(t *testing.T, p Place) {
	for i, name := range []string{"directory/name", file} {
		content := text(13, p.sizes()[i])
		ours, theirs := transit(name, content, 1), transit(name, []byte("theirs"), 2)
		before := names(t, p)
		require.GreaterOrEqual(t, mustPut(t, p, ours, content), int64(len(content)))
		mustPut(t, p, theirs, []byte("theirs"))
		absent(t, p, name)
		absent(t, p, ours)
		require.Subset(t, append(before, "directory"), names(t, p))
		require.NoError(t, p.Publish(t.Context(), ours, name))
		notPut(t, p, ours)
		require.NoError(t, p.Remove(t.Context(), ours, theirs))
		notPut(t, p, theirs)
		sameBytes(t, content, get(t, p, name))
		facts, err := p.Facts(t.Context(), name)
		require.NoError(t, err)
		require.EqualValues(t, len(content), facts.Size)
	}
	require.Equal(t, []string{file, "directory", "directory/name"}, files(t, p))
}

func contractTransitTaken(t *testing.T, p Place) {
	for _, size := range p.sizes() {
		content := text(14, size)
		ours := transit(file, content, 1)
		mustPut(t, p, ours, content)
		mustWrite(t, p, file, text(15, 1000))
		for range 2 {
			err := p.Publish(t.Context(), ours, file)
			require.ErrorIs(t, err, backend.ErrExists)
			require.ErrorContains(t, err, backend.PathOf(p, file))
		}
		require.NoError(t, p.Remove(t.Context(), ours))
		sameBytes(t, text(15, 1000), get(t, p, file))
		require.NoError(t, p.Remove(t.Context(), file))
	}
}

func contractTransitInterrupted(t *testing.T, p Place) {
	for _, size := range p.sizes() {
		content := text(16, size)
		name := transit(file, content, 1)
		_, err := p.Put(t.Context(), name, cutAt{content, int64(size - 1)}, int64(size), nil)
		require.ErrorIs(t, err, errCut)
		absent(t, p, file)

		later := Place{Place: racers(t, p, 1)[0]}
		mustPut(t, later, name, content)
		if size > 1000 && (size > 1<<20 || !p.encrypted()) { // neither a bucket nor encryption resumes a small file
			later.Place = racers(t, p, 1)[0]
			require.Zero(t, mustPut(t, later, name, content), "what the place has is not sent again")
		}
		require.NoError(t, later.Publish(t.Context(), name, file))
		sameBytes(t, content, get(t, p, file))
		require.NoError(t, p.Remove(t.Context(), file))
	}
}

func contractPutAgain(t *testing.T, p Place) {
	for _, size := range p.sizes() {
		content := text(17, size)
		_, err := p.Put(t.Context(), file, bytes.NewReader(content[:size/4]), int64(size), nil)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		mustPut(t, p, file, content)
		content = bytes.Clone(content[:size/2])
		content[size/4] ^= 1
		mustWrite(t, p, file, content)
		sameBytes(t, content, get(t, p, file))
	}
}
