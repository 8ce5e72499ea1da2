package encrypted

import (
	"bytes"
	"io/fs"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

func verifySealed(t *testing.T, p backend.Place) error {
	var sealed *backend.SealedError
	require.ErrorAs(t, errorOf(p.Open(t.Context(), dataName)), &sealed)
	return sealed.Verify(t.Context())
}

func TestTheWriterKeyVerifiesEveryByteOfAFullBackup(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	p, loser := s.writer(), transitName(dataName, digest{1})
	write(t, p, dataName, testkit.Noise(inMemory+1))
	require.NoError(t, errorOf(p.Put(ctx, loser, bytes.NewReader(nil), 0, nil)))
	require.ErrorIs(t, p.Publish(ctx, loser, dataName), backend.ErrExists)
	require.NoError(t, p.Remove(ctx, loser))
	require.NoError(t, verifySealed(t, p))

	const n = chunkSize
	b := s.stored(t)[dataName]
	changed := [][]byte{b[:headerSize], b[:n], slices.Concat(b, []byte{0}),
		slices.Concat(b[:n], b[2*n:3*n], b[n:2*n], b[3*n:])}
	for _, at := range []int{headerSize, n - 1, n, len(b) - 1} {
		changed = append(changed, slices.Concat(b[:at], []byte{^b[at]}, b[at+1:]))
	}
	for _, content := range changed {
		s.plant(t, dataName, content)
		requireDamage(t, verifySealed(t, p), dataName)
	}

	require.NoError(t, p.Remove(ctx, dataName))
	require.NoError(t, os.Remove(s.Path(metaDir)), "the checksums go with the backup")
	s.plant(t, dataName, b)
	err := verifySealed(t, p)
	require.ErrorContains(t, err, "cannot verify")
	require.NotErrorIs(t, err, fs.ErrNotExist)
	require.NotErrorIs(t, err, fault.Corrupt)
}
