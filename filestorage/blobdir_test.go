package filestorage_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/internal/fault"
)

func TestABlobIsWhereZODBHasIt(t *testing.T) {
	for _, name := range []string{"blobs", "blobs-lawn", "blobs-zlib"} {
		t.Run(name, func(t *testing.T) {
			layout, err := filestorage.FindBlobLayout(fixturetest.Path(t, name))
			require.NoError(t, err)
			facts := fixturetest.Facts(t, name+".fs")
			require.NotEmpty(t, facts.Blobs)
			for _, b := range facts.Blobs {
				require.Equal(t, b.Path, name+"/"+layout.Path(b.OID, b.TID))
			}
		})
	}
}

// The names are those of ZODB 6.4.
func TestTheNamesOfABlobHaveAnEvenNumberOfDigits(t *testing.T) {
	for _, c := range []struct {
		id          uint64
		bushy, lawn string
	}{
		{0, "0x00/0x00/0x00/0x00/0x00/0x00/0x00/0x00/0x00.blob", "0x00/0x00.blob"},
		{0xfff, "0x00/0x00/0x00/0x00/0x00/0x00/0x0f/0xff/0x0fff.blob", "0x0fff/0x0fff.blob"},
		{0x123456789, "0x00/0x00/0x00/0x01/0x23/0x45/0x67/0x89/0x0123456789.blob", "0x0123456789/0x0123456789.blob"},
		{1<<64 - 1, "0xff/0xff/0xff/0xff/0xff/0xff/0xff/0xff/0xffffffffffffffff.blob",
			"0xffffffffffffffff/0xffffffffffffffff.blob"},
	} {
		require.Equal(t, c.bushy, filestorage.Bushy.Path(filestorage.OID(c.id), filestorage.TID(c.id)))
		require.Equal(t, c.lawn, filestorage.Lawn.Path(filestorage.OID(c.id), filestorage.TID(c.id)))
	}
}

func TestTheLayoutIsFoundAsZODBFindsIt(t *testing.T) {
	for _, c := range []struct {
		name, marker, file string
		want               filestorage.BlobLayout
		kind               error
	}{
		{"an empty directory is bushy", "", "", filestorage.Bushy, nil},
		{"one with hidden files alone is bushy", "", ".x", filestorage.Bushy, nil},
		{"one with files and no marker is a lawn", "", "0x01/0x03.blob", filestorage.Lawn, nil},
		{"so is one with other files", "", "x", filestorage.Lawn, nil},
		{"a bushy one that has lost its marker is refused", "",
			"0x00/0x00/0x00/0x00/0x00/0x00/0x00/0x01/0x03.blob", "", fault.Usage},
		{"a marker with a line feed counts", "bushy\n", "0x01", filestorage.Bushy, nil},
		{"a client's cache is refused", "zeocache", "", "", fault.Usage},
		{"an unknown layout is refused", strings.Repeat("x", 100), "", "", fault.Corrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			if c.marker != "" {
				require.NoError(t, os.WriteFile(filepath.Join(dir, ".layout"), []byte(c.marker), 0o600))
			}
			if c.file != "" {
				require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, c.file)), 0o700))
				require.NoError(t, os.WriteFile(filepath.Join(dir, c.file), nil, 0o600))
			}
			layout, err := filestorage.FindBlobLayout(dir)
			require.Equal(t, c.want, layout)
			if c.kind != nil {
				require.ErrorIs(t, err, c.kind)
				require.NotEmpty(t, fault.Next(err))
			} else {
				require.NoError(t, err)
			}
		})
	}
	layout, err := filestorage.FindBlobLayout(filepath.Join(t.TempDir(), "none"))
	require.NoError(t, err)
	require.Equal(t, filestorage.Bushy, layout)
}

func TestABlobDirectoryIsMadeWithTheRightsOfTheOneAroundIt(t *testing.T) {
	around := t.TempDir()
	require.NoError(t, os.Chmod(around, 0o775))
	dir := filepath.Join(around, "blobs")
	for range 2 { // the second time it is there
		require.NoError(t, filestorage.MakeBlobDir(dir, filestorage.Lawn))
		layout, err := filestorage.FindBlobLayout(dir)
		require.NoError(t, err)
		require.Equal(t, filestorage.Lawn, layout)
		for _, name := range []string{"", "tmp"} {
			fi, err := os.Stat(filepath.Join(dir, name))
			require.NoError(t, err)
			require.EqualValues(t, 0o770, fi.Mode().Perm(), "never for everybody")
		}
	}
}
