package encrypted

import (
	"bytes"
	"crypto/subtle"
	"hash/crc32"
	"io"
	"os"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

var aTarget = strings.Repeat("1", idDigits)

func ciphertextOf(t *testing.T, plain []byte, to binding) *ciphertext {
	c, err := newCiphertext(t.Context(), bytes.NewReader(plain), int64(len(plain)), to)
	require.NoError(t, err)
	return c
}

func TestAgeDecryptsACiphertextThatWasReadInAnyOrder(t *testing.T) {
	const piece = 30_011
	for _, size := range []int{1, chunkSize - 1, chunkSize, chunkSize + 1, 3 * chunkSize} {
		s, plain := newSite(t), testkit.Noise(size)
		to := s.writerKey.bind(aTarget, dataName, digest{1})
		runs := []*ciphertext{ciphertextOf(t, plain, to), ciphertextOf(t, plain, to)}
		stored := make([]byte, storedSize(int64(size)))
		for i := len(stored) / piece; i >= 0; i-- {
			_, err := runs[i%2].ReadAt(stored[i*piece:min(len(stored), (i+1)*piece)], int64(i*piece))
			require.NoError(t, err)
		}
		require.Equal(t, to, s.writerKey.authenticate(stored[:headerSize], dataName))
		_, err := age.Decrypt(bytes.NewReader(stored), s.writerKey.metadata)
		require.Error(t, err)
		r, err := age.Decrypt(bytes.NewReader(stored), s.recoveryKey.data)
		require.NoError(t, err)
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.True(t, bytes.Equal(plain, got))
	}
}

// The stated sum is the same for all, so the keys cannot follow from what writer.key reads in the log.
func TestNoKeyEncryptsTwoPlainTexts(t *testing.T) {
	key, plain := newSite(t).writerKey, bytes.Clone(testkit.Noise(2*chunkSize))
	to := key.bind(aTarget, dataName, digest{1})
	all := []*ciphertext{ciphertextOf(t, plain, to), ciphertextOf(t, plain[:chunkSize], to),
		ciphertextOf(t, plain, key.bind(aTarget, "other", digest{1})),
		ciphertextOf(t, plain, key.bind(strings.Repeat("2", idDigits), dataName, digest{1})),
		ciphertextOf(t, plain, newSite(t).writerKey.bind(aTarget, dataName, digest{1}))}
	plain[len(plain)-1]++
	seen := map[string]bool{}
	for _, c := range append(all, ciphertextOf(t, plain, to)) {
		start := make([]byte, headerSize+nonceSize+16)
		_, err := c.ReadAt(start, 0)
		require.NoError(t, err)
		for _, value := range [][]byte{start[:76], start[headerSize:][:nonceSize], start[headerSize+nonceSize:]} {
			require.False(t, seen[string(value)], "the share, the nonce or the key stream is repeated")
			seen[string(value)] = true
		}
	}
	n, err := all[0].ReadAt(make([]byte, 1), headerSize+nonceSize+sealedSize)
	require.ErrorContains(t, err, "changed while it was read")
	require.Zero(t, n)
}

func TestAChunkThatChangesDuringAnUploadIsNotEncrypted(t *testing.T) {
	polynomial := []byte{0x41, 0x06, 0x71, 0xdb, 0x01} // of CRC-32, which therefore misses this change
	to := newSite(t).writerKey.bind(aTarget, dataName, digest{1})
	for _, at := range []int{0, chunkSize - len(polynomial), chunkSize, 2*chunkSize + 7} {
		plain := bytes.Clone(testkit.Noise(2*chunkSize + 100))
		crc := crc32.ChecksumIEEE(plain)
		c := ciphertextOf(t, plain, to)

		subtle.XORBytes(plain[at:], plain[at:], polynomial)
		require.Equal(t, crc, crc32.ChecksumIEEE(plain))
		n, err := c.ReadAt(make([]byte, 1), int64(headerSize+nonceSize+at/chunkSize*sealedSize))
		require.ErrorContains(t, err, "changed while it was read", "at %d", at)
		require.Zero(t, n)
	}
}

func TestAFileThatIsShorterThanItsStatedSizeIsNotEncrypted(t *testing.T) {
	to := newSite(t).writerKey.bind(aTarget, dataName, digest{1})
	_, err := newCiphertext(t.Context(), bytes.NewReader(testkit.Noise(chunkSize+1)), chunkSize+2, to)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}

func TestAnUploadReplacesItsDamagedChecksum(t *testing.T) {
	s, content := newSite(t), testkit.Noise(inMemory+1)
	write(t, s.writer(), dataName, content)
	sums, err := os.ReadDir(s.Path(metaDir))
	require.NoError(t, err)
	s.plant(t, metaDir+"/"+sums[0].Name(), []byte("damage"))
	write(t, s.writer(), dataName, content)
	require.NoError(t, verifySealed(t, s.writer()))
}
