package placetest

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/durable"
)

// notPlain are the traits of a place whose files are not simply those of Dir.
const notPlain = backend.StoresObjects | backend.IsEncrypted

func (p Place) plain() bool     { return p.Abilities()&notPlain == 0 }
func (p Place) onDisk() bool    { return !p.Abilities().Has(backend.StoresObjects) }
func (p Place) encrypted() bool { return p.Abilities().Has(backend.IsEncrypted) }

func (p Place) path(name string) string { return filepath.Join(p.Dir, name) }
func (p Place) temp(name string) string { return p.path(name) + durable.TempSuffix }

// transit returns the name under which a sender puts content, to publish it as name.
func transit(name string, content []byte, sender int) string {
	return backend.TransitName(name, sha256.Sum256(content), fmt.Sprintf("%016x", sender))
}

// files returns the paths of all files below the place, links and directories too.
func files(t *testing.T, p Place) (paths []string) {
	t.Helper()
	if !p.plain() {
		return listed(t, p, "")
	}
	require.NoError(t, filepath.WalkDir(p.Dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && path != p.Dir {
			rel, _ := filepath.Rel(p.Dir, path)
			paths = append(paths, rel)
		}
		return err
	}))
	return paths
}

// listed is files by List, which does not show the markers of a place.
func listed(t *testing.T, p Place, dir string) (paths []string) {
	t.Helper()
	entries, err := p.List(t.Context(), dir)
	require.NoError(t, err)
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if paths = append(paths, name); e.IsDir() {
			paths = append(paths, listed(t, p, name)...)
		}
	}
	return paths
}

// state returns the names and contents of the files of a place without directories.
func state(t *testing.T, p Place) map[string]string {
	t.Helper()
	if p.plain() {
		return snapshot(t, p.Dir)
	}
	all := make(map[string]string)
	for _, name := range files(t, p) {
		all[name] = string(get(t, p, name))
	}
	return all
}

// absent requires that no file is published under the name.
func absent(t *testing.T, p Place, name string) {
	t.Helper()
	if p.onDisk() {
		require.NoFileExists(t, p.path(name))
		return
	}
	_, err := p.Open(t.Context(), name)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// notPut requires that no file waits to be published under the name.
func notPut(t *testing.T, p Place, name string) {
	t.Helper()
	if p.onDisk() {
		require.NoFileExists(t, p.temp(name))
	}
	final, _ := backend.FinalName(name)
	require.ErrorIs(t, p.Publish(t.Context(), name, final), fs.ErrNotExist)
}

// notWrittenAgain returns a function that requires the file to be the one that it is now.
func notWrittenAgain(t *testing.T, p Place, name string) func() {
	t.Helper()
	if !p.onDisk() {
		before, err := p.Facts(t.Context(), name)
		require.NoError(t, err)
		return func() {
			after, err := p.Facts(t.Context(), name)
			require.NoError(t, err)
			require.Equal(t, before, after, "the object was replaced")
		}
	}
	before, err := os.Lstat(p.path(name))
	require.NoError(t, err)
	return func() {
		after, err := os.Lstat(p.path(name))
		require.NoError(t, err)
		require.True(t, os.SameFile(before, after), "the file was replaced")
		require.Equal(t, before.ModTime(), after.ModTime())
	}
}

// makeDirectory makes a directory. In a bucket it needs a file to exist.
func makeDirectory(t *testing.T, p Place, name string) {
	t.Helper()
	if p.onDisk() {
		require.NoError(t, os.Mkdir(p.path(name), 0o755))
	} else {
		mustWrite(t, p, name+"/file", nil)
	}
}

// lose removes a file, if possible without the place's knowledge.
func lose(t *testing.T, p Place, name string) {
	t.Helper()
	if p.onDisk() {
		require.NoError(t, os.RemoveAll(p.path(name)))
	} else {
		require.NoError(t, p.Remove(t.Context(), name))
	}
}
