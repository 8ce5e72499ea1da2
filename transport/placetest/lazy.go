package placetest

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// everyUse calls every operation of the place, and returns the errors.
func everyUse(t *testing.T, p backend.Place) map[string]error {
	errs := make(map[string]error)
	_, errs["list"] = p.List(t.Context(), "")
	_, errs["list a directory"] = p.List(t.Context(), "log")
	_, errs["open"] = p.Open(t.Context(), file)
	_, errs["open in a directory"] = p.Open(t.Context(), entry)
	_, errs["put"] = p.Put(t.Context(), file, bytes.NewReader([]byte("new")), 3, nil)
	_, errs["put in a directory"] = p.Put(t.Context(), entry, bytes.NewReader([]byte("new")), 3, nil)
	errs["publish"] = p.Publish(t.Context(), file, file)
	errs["replace"] = p.Replace(t.Context(), file)
	errs["extend"] = p.Extend(t.Context(), file, 0, []byte("new"))
	errs["extend what is there"] = p.Extend(t.Context(), file, 3, []byte("new"))
	errs["rename"] = p.Rename(t.Context(), file, "other")
	errs["remove"] = p.Remove(t.Context(), file)
	errs["remove in a directory"] = p.Remove(t.Context(), entry)
	errs["create"] = p.Create(t.Context(), "created", nil)
	errs["create in a directory"] = p.Create(t.Context(), entry, nil)
	return supported(p, errs)
}

// refuses requires errors that name the directory, and no file: it is unknown which files it has.
func refuses(t *testing.T, p backend.Place, says string) {
	t.Helper()
	for use, err := range everyUse(t, p) {
		require.ErrorContains(t, err, says, use)
		require.ErrorContains(t, err, withoutOptions(p), use)
		require.False(t, errors.Is(err, fs.ErrNotExist), "%s: it looks like a missing file: %v", use, err)
		require.NotEmpty(t, fault.Next(err), use)
		require.NotEmpty(t, fault.Kept(err), use)
	}
}

func contractNoDirectory(t *testing.T, p Place) {
	sub := p.Sub("missing")
	defer sub.Close()
	refuses(t, sub, "does not exist")
	if !p.onDisk() {
		require.Empty(t, files(t, p), "nothing was created")
		return
	}
	require.NoDirExists(t, p.path("missing"), "nothing was created")

	require.NoError(t, os.Mkdir(p.path("missing"), 0o777))
	require.NoError(t, os.Chmod(p.path("missing"), 0o777)) // the server may be of another user
	require.NoError(t, backend.WriteFile(t.Context(), sub, file, []byte("new")))
	require.FileExists(t, filepath.Join(p.path("missing"), file))
}

func contractFileForDirectory(t *testing.T, p Place) {
	mustWrite(t, p, "a-file", []byte("precious"))
	sub := p.Sub("a-file")
	defer sub.Close()
	refuses(t, sub, "is a file, not a directory")
	sameBytes(t, []byte("precious"), get(t, p, "a-file"))
}

func contractUnused(t *testing.T, p Place) {
	require.NoError(t, p.Sub("missing").Close())
	require.True(t, p.Sub("missing").Durable(), "nothing was put")
}

func contractName(t *testing.T, p Place) {
	require.True(t, filepath.IsAbs(p.String()) || strings.Contains(p.String(), "://"), p.String())
}

// withoutOptions returns the part of the name of a place that every message about it has.
func withoutOptions(p backend.Place) string { return strings.TrimSuffix(backend.PathOf(p, ""), "/") }
