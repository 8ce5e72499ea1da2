package placetest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func contractRemove(t *testing.T, p Place) {
	mustWrite(t, p, "stays", []byte("stays"))
	mustWrite(t, p, file, []byte("goes"))
	mustPut(t, p, file, []byte("goes too"))
	for range 3 {
		require.NoError(t, p.Remove(t.Context(), file))
		absent(t, p, file)
		notPut(t, p, file)
	}
	require.Equal(t, []string{"stays"}, names(t, p))
	several := []string{"a", "b", "log/c", "d"}
	for _, name := range several {
		mustWrite(t, p, name, []byte("goes"))
	}
	require.NoError(t, p.Remove(t.Context(), append(several, "missing/e", "f")...))
	for _, name := range several {
		absent(t, p, name)
	}
	require.NoError(t, p.Remove(t.Context()))
}

func contractRemoveDirectory(t *testing.T, p Place) {
	mustWrite(t, p, "dir/file", []byte("stays"))
	if err := p.Remove(t.Context(), "dir"); p.onDisk() { // a bucket has no object of that name
		require.Error(t, err)
	}
	require.Equal(t, "stays", string(get(t, p, "dir/file")))
	require.NoError(t, p.Remove(t.Context(), "dir/file", "dir"))
	require.Empty(t, files(t, p))
	require.NoError(t, p.Remove(t.Context(), "dir"))
}
