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
		require.NoFileExists(t, p.path(file))
		require.NoFileExists(t, p.temp(file))
	}
	require.Equal(t, []string{"stays"}, names(t, p))
	several := []string{"a", "b", "log/c", "d"}
	for _, name := range several {
		mustWrite(t, p, name, []byte("goes"))
	}
	require.NoError(t, p.Remove(t.Context(), append(several, "missing/e", "f")...))
	for _, name := range several {
		require.NoFileExists(t, p.path(name))
	}
	require.NoError(t, p.Remove(t.Context()))
}

func contractRemoveDirectory(t *testing.T, p Place) {
	mustWrite(t, p, "dir/file", []byte("stays"))
	require.Error(t, p.Remove(t.Context(), "dir"))
	require.Equal(t, "stays", string(get(t, p, "dir/file")))
	require.NoError(t, p.Remove(t.Context(), "dir/file", "dir"))
	require.NoDirExists(t, p.path("dir"))
	require.NoError(t, p.Remove(t.Context(), "dir"))
}
