package placetest

import (
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"
)

func contractMissing(t *testing.T, p Place) {
	_, err := p.Open(t.Context(), file)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func contractList(t *testing.T, p Place) {
	for _, name := range []string{"b.dat", "a.fsz", "Ä ö.blobs", "c"} {
		mustWrite(t, p, name, []byte(name))
	}
	makeDirectory(t, p, "d")
	require.Equal(t, []string{"a.fsz", "b.dat", "c", "d", "Ä ö.blobs"}, names(t, p))
	entries, err := p.List(t.Context(), "")
	require.NoError(t, err)
	for _, e := range entries {
		fi, err := e.Info()
		require.NoError(t, err)
		require.Equal(t, e.Name() != "d", fi.Mode().IsRegular(), e.Name())
		if e.Name() != "d" {
			require.EqualValues(t, len(e.Name()), fi.Size())
		}
	}
}
