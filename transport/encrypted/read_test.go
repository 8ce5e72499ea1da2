package encrypted

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"path"
	"slices"
	"testing"
	"testing/iotest"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

func requireDamage(t *testing.T, err error, name string) {
	t.Helper()
	require.ErrorIs(t, err, fault.Corrupt)
	require.NotErrorIs(t, err, fs.ErrNotExist)
	require.ErrorContains(t, err, name)
}

func TestEveryChangeOfAFileIsDamage(t *testing.T) {
	s := newSite(t)
	p := s.reader()
	write(t, p, dataName, []byte("data"))
	small := s.stored(t)[dataName]
	write(t, p, dataName, testkit.Noise(2*chunkSize))
	large := s.stored(t)[dataName]
	changed := [][]byte{large[:storedSize(chunkSize)], slices.Concat(large, []byte{0}),
		slices.Concat(small, []byte{0}),
		slices.Concat(large[:headerSize], small[headerSize:])}
	for i := range small {
		flipped := bytes.Clone(small)
		flipped[i] ^= 1
		changed = append(changed, flipped, small[:i])
	}
	for _, content := range changed {
		s.plant(t, dataName, content)
		_, err := read(t, p, dataName)
		requireDamage(t, err, dataName)
	}
}

// copiedBinding encrypts to the right recipient, with the binding of an authentic file.
type copiedBinding struct{ binding }

func (c copiedBinding) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	own, _ := c.binding.Wrap(fileKey)
	authentic, err := c.binding.Wrap(make([]byte, len(fileKey)))
	return []*age.Stanza{own[0], authentic[1]}, err
}

// forgeries returns files that must not be accepted under a name.
func forgeries(t *testing.T, s site, name string) [][]byte {
	other, stranger := s.sibling(t), newSite(t)
	write(t, s.writer(), name+"0", nil)
	write(t, other.writer(), name, nil)
	write(t, stranger.writer(), name, nil)
	b := s.recoveryKey.bind(string(s.stored(t)[name+"0"][targetAt:][:idDigits]), name, digest{})
	unbound, err := encrypt(testkit.Noise(200), b.identity().Recipient())
	require.NoError(t, err)
	copied, err := encrypt(nil, copiedBinding{b})
	require.NoError(t, err)
	return [][]byte{nil, s.stored(t)[name+"0"], other.stored(t)[name], stranger.stored(t)[name], unbound, copied}
}

func TestAnExchangedOrForgedFileIsDamageWithEitherKey(t *testing.T) {
	for _, name := range []string{nextEntry, dataName} {
		s := newSite(t)
		write(t, s.writer(), entryName, nil)
		for _, forged := range forgeries(t, s, name) {
			s.plant(t, name, forged)
			for _, p := range []backend.Place{s.writer(), s.reader()} {
				requireFile(t, p, entryName, nil)
				_, err := read(t, p, name)
				requireDamage(t, err, name)
			}
		}
	}
}

func TestAFirstFileOfAnotherTargetIsFoundAtTheSecond(t *testing.T) {
	s := newSite(t)
	other, p := s.sibling(t), s.reader()
	write(t, s.writer(), nextEntry, nil)
	write(t, other.writer(), entryName, nil)
	s.plant(t, entryName, other.stored(t)[entryName])
	requireFile(t, p, entryName, nil)
	_, err := read(t, p, nextEntry)
	requireDamage(t, err, entryName)
}

func TestAForgedFileThatCountsByItsNameFailsTheListing(t *testing.T) {
	for _, name := range []string{"names/a.dropped", quarantineDir + "names/a.dropped", "log/migrated",
		"pruned/00001-0000000001_00001-0000000009", "journal/00001-0000000001.aside", "2026-01-02-03-04-05.manifest",
		"2026-01-02-03-04-05.handover", "findings/a.cleared"} {
		s := newSite(t)
		for _, forged := range forgeries(t, s, name) {
			s.plant(t, name, forged)
			_, err := s.writer().List(t.Context(), path.Dir(name))
			requireDamage(t, err, name)
		}
		write(t, s.writer(), name, nil)
		entries, err := s.writer().List(t.Context(), path.Dir(name))
		require.NoError(t, err)
		require.Equal(t, path.Base(name), entries[0].Name())
	}
}

func TestAForgedDataFileWithoutAnEntryIsNoIncrement(t *testing.T) {
	const forged = "2026-12-01-00-00-00.fs"
	s := newSite(t)
	write(t, s.writer(), dataName, nil)
	s.plant(t, forged, []byte("FS30"))
	repo, err := repository.Open(t.Context(), s.writer())
	require.NoError(t, err)
	past, err := repo.Past(t.Context())
	require.NoError(t, err)
	require.Len(t, past.Problems, 1)
	requireDamage(t, past.Problems[0], forged)
	require.Equal(t, []string{dataName}, repo.NewestFiles())
	require.False(t, repo.Has(forged))
}

// breaking fails to read dataName after some bytes.
type breaking struct {
	backend.Place
	after int64
	err   error
}

func (b breaking) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := b.Place.Open(ctx, name)
	if err != nil || name != dataName {
		return r, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(r, b.after), iotest.ErrReader(b.err)), r}, nil
}

func TestAnErrorOfTheInnerPlaceIsNoDamage(t *testing.T) {
	s := newSite(t)
	write(t, s.writer(), dataName, testkit.Noise(2*chunkSize))
	for _, cause := range []error{testkit.ErrBroken, io.ErrUnexpectedEOF} {
		for _, after := range []int64{0, 100, headerSize, 1000, storedSize(chunkSize), storedSize(2 * chunkSize)} {
			_, err := read(t, New(breaking{s.Dir, after, cause}, s.recoveryKey, "target"), dataName)
			require.ErrorIs(t, err, cause)
			require.NotErrorIs(t, err, fault.Corrupt)
		}
	}
}

func TestAnEndlessHeaderIsNotRead(t *testing.T) {
	s := newSite(t)
	write(t, s.writer(), dataName, nil)
	header := s.stored(t)[dataName]
	stanzas := bytes.Repeat(header[len(repository.EncryptedMagic):bindingAt], 1000)
	for _, authentic := range []int{bindingAt, bytes.Index(header, []byte("--- ")), headerSize - 1} {
		s.plant(t, dataName, slices.Concat(header[:authentic], stanzas))
		_, err := read(t, New(breaking{s.Dir, headerSize, testkit.ErrBroken}, s.recoveryKey, "target"), dataName)
		requireDamage(t, err, dataName)
	}
}
