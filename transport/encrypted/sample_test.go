package encrypted

import (
	"crypto/sha256"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

// sample has the files of testdata/format1, and whether writer.key decrypts them. The plain text of each is its name.
// The sample is never written again: targets like it exist.
var sample = map[string]bool{
	dataName:                   false,
	dataName + ".2.quarantine": false,
	"unknown":                  false,
	"blobs/01/0000000000000001.0400000000000000": false,

	entryName:                   true,
	quarantineDir + entryName:   true,
	"2026-01-02-03-04-05.dat":   true,
	"2026-01-02-03-04-05.blobs": true,
	"zodbrepl.earlier-blobs":    true,
	"zodbrepl.news":             true,
	"names/a.dropped":           true,
	"standby/a":                 true,
	"drills/a":                  true,
	"findings/a":                true,
	"readers/a":                 true,
	"meta/a":                    true,
	"a.meta":                    true,
	"pruned/a":                  true,
	"journal/a/b":               true,
}

func TestTheStoredSampleKeepsOpening(t *testing.T) {
	writer, err := ReadKey("testdata/" + WriterFile)
	require.NoError(t, err)
	recovery, err := ReadKey("testdata/" + RecoveryFile)
	require.NoError(t, err)
	s := site{"testdata/format1", writer, recovery}
	_, err = s.writer().List(t.Context(), "")
	require.NoError(t, err)
	require.NoError(t, verifySealed(t, s.writer()))
	for name, isMetadata := range sample {
		requireFile(t, s.reader(), name, []byte(name))
		if isMetadata {
			requireFile(t, s.writer(), name, []byte(name))
			continue
		}
		_, err := read(t, s.writer(), name)
		var sealed *backend.SealedError
		require.ErrorAs(t, err, &sealed)
		require.True(t, sealed.Is(sha256.Sum256([]byte(name))))
	}
}

func TestNoPlainTextAndNoKeyIsStored(t *testing.T) {
	const known = "known plain text"
	s := newSite(t)
	for name := range sample {
		write(t, s.writer(), name, []byte(known))
	}
	write(t, s.writer(), "large", append(make([]byte, inMemory), known...))
	require.NoError(t, s.writer().Create(t.Context(), nextEntry, []byte(known)))
	from := s.sibling(t)
	require.NoError(t, putBlobs(t, s.writer(), from, storeBlob(t, from, 2, []byte(known))))
	stored := s.stored(t)
	require.Greater(t, len(stored), len(sample))
	for name, content := range stored {
		require.NotContains(t, string(content), known, name)
		requireNoSecret(t, s.recoveryKey, name+string(content))
	}
	require.Equal(t, guardText, string(stored[logGuard]))
}
