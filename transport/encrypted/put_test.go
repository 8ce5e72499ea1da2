package encrypted

import (
	"bytes"
	"crypto/sha256"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

func TestSizesAndProgressAreInPlainBytes(t *testing.T) {
	for _, size := range []int64{0, 1, chunkSize - 1, chunkSize, chunkSize + 1, inMemory, inMemory + 1, 3 * inMemory} {
		s, ctx, content := newSite(t), t.Context(), noise(int(size))
		p, temp, reported := s.writer(), transitName(dataName, digest{1}), int64(0)
		sent, err := p.Put(ctx, temp, bytes.NewReader(content), size, func(done, _ int64) { reported = done })
		require.NoError(t, err)
		require.NoError(t, p.Publish(ctx, temp, dataName))
		facts, err := p.Facts(ctx, dataName)
		require.NoError(t, err)
		entries, err := p.List(ctx, "")
		require.NoError(t, err)
		fi, err := entries[0].Info()
		require.NoError(t, err)
		require.Equal(t, []int64{size, size, size, size}, []int64{sent, reported, facts.Size, fi.Size()})
		requireFile(t, s.reader(), dataName, content)

		_, err = p.Open(ctx, dataName)
		var sealed *backend.SealedError
		require.ErrorAs(t, err, &sealed)
		require.True(t, sealed.Is(digest{1}))
		require.False(t, sealed.Is(sha256.Sum256(content)))
	}
}

func TestCreateComparesPlainTexts(t *testing.T) {
	for _, name := range []string{entryName, dataName} {
		for _, size := range []int{1, backend.MaxCreate} {
			s, ctx := newSite(t), t.Context()
			require.NoError(t, s.writer().Create(ctx, name, noise(size)))
			before := s.stored(t)
			require.NoError(t, s.writer().Create(ctx, name, noise(size)))
			require.ErrorIs(t, s.writer().Create(ctx, name, noise(size-1)), backend.ErrExists)
			require.Equal(t, before, s.stored(t))
		}
	}
}
