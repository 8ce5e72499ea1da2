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
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

func contractListDirectory(t *testing.T, p Place) {
	mustWrite(t, p, "in-the-repository", nil)
	for _, dir := range []string{"log", "standby"} {
		_, err := p.List(t.Context(), dir)
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.ErrorContains(t, err, dir)
		if p.onDisk() && !(p.encrypted() && dir == "log") { // that one exists, for a guard
			require.NoError(t, os.Mkdir(p.path(dir), 0o777))
			require.NoError(t, os.Chmod(p.path(dir), 0o777)) // the server may be of another user
			entries, err := p.List(t.Context(), dir)
			require.NoError(t, err)
			require.Empty(t, entries)
		}
		for _, name := range []string{"b", "a", "c"} {
			mustWrite(t, p, dir+"/"+name, []byte(dir))
		}
		makeDirectory(t, p, dir+"/d")
		entries, err := p.List(t.Context(), dir)
		require.NoError(t, err)
		require.Len(t, entries, 4)
		for i, e := range entries {
			require.Equal(t, string(rune('a'+i)), e.Name())
			fi, err := e.Info()
			require.NoError(t, err)
			require.Equal(t, i == 3, fi.IsDir())
			require.True(t, i == 3 || fi.Size() == int64(len(dir)))
		}
	}
	require.Equal(t, []string{"in-the-repository", "log", "standby"}, names(t, p))
}

func contractMakeDirectory(t *testing.T, p Place) {
	require.NoError(t, os.Chmod(p.Dir, 0o751))
	umask := unix.Umask(0o077) // the modes must not depend on it
	defer unix.Umask(umask)
	mustWrite(t, p, "replaced/file", []byte("replaced"))
	from := file
	if p.encrypted() {
		from = transit("published/file", []byte("published"), 1)
	}
	mustPut(t, p, from, []byte("published"))
	require.NoError(t, p.Publish(t.Context(), from, "published/file"))
	dirs := []string{"replaced", "published"}
	for dir, write := range supported(p, map[string]func() error{
		"extend": func() error { return p.Extend(t.Context(), "extend/file", 0, []byte("extend")) },
		"rename": func() error {
			from := file
			if p.encrypted() {
				from = "rename/file.quarantine"
			}
			mustWrite(t, p, from, []byte("rename"))
			return p.Rename(t.Context(), from, "rename/file")
		},
		"create": func() error { return p.Create(t.Context(), "create/file", []byte("create")) },
	}) {
		require.NoError(t, write(), dir)
		dirs = append(dirs, dir)
	}
	for _, dir := range dirs {
		require.Equal(t, dir, string(get(t, p, dir+"/file")))
		fi, err := os.Lstat(p.path(dir))
		require.NoError(t, err)
		require.Equal(t, fs.ModeDir|0o751, fi.Mode(), dir)
		require.NoError(t, p.Remove(t.Context(), dir+"/file"))
		require.NoError(t, os.Remove(p.path(dir)))
	}
	require.Empty(t, files(t, p))
	// A directory that was there is made anew, also over a connection that had found it.
	mustWrite(t, p, "replaced/file", []byte("again"))
	require.Equal(t, "again", string(get(t, p, "replaced/file")))
}

func contractMissingDirectory(t *testing.T, p Place) {
	_, err := p.Open(t.Context(), entry)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.ErrorIs(t, p.Replace(t.Context(), entry), fs.ErrNotExist)
	notPut(t, p, entry)
	if !p.encrypted() {
		require.ErrorIs(t, p.Publish(t.Context(), entry, file), fs.ErrNotExist)
	}
	if p.Abilities().Has(backend.CanRename) {
		require.ErrorIs(t, p.Rename(t.Context(), entry, entry+".quarantine"), fs.ErrNotExist)
	}
	require.NoError(t, p.Remove(t.Context(), entry))
	require.Empty(t, files(t, p))
}

func contractOddDirectory(t *testing.T, p Place) {
	elsewhere := t.TempDir()
	require.NoError(t, os.Chmod(elsewhere, 0o777)) // the server may be of another user
	for _, name := range []string{"there", "there.tmp", "put.tmp"} {
		path := filepath.Join(elsewhere, name)
		require.NoError(t, os.WriteFile(path, []byte("precious"), 0o644))
		require.NoError(t, os.Chmod(path, 0o666))
	}
	there := snapshot(t, elsewhere)
	require.NoError(t, os.Symlink(elsewhere, p.path("link")))
	mustWrite(t, p, "file", []byte("precious"))
	mustPut(t, p, "put", []byte("new"))
	before := files(t, p)
	for dir, says := range map[string]string{"link": "/link is a symbolic link", "file": "/file is not a directory"} {
		for use, try := range supported(p, map[string]func() error{
			"list": func() error { _, err := p.List(t.Context(), dir); return err },
			"open": func() error { _, err := p.Open(t.Context(), dir+"/there"); return err },
			"put": func() error {
				_, err := p.Put(t.Context(), dir+"/new", bytes.NewReader([]byte("new")), 3, nil)
				return err
			},
			"publish into it": func() error { return p.Publish(t.Context(), "put", dir+"/new") },
			"publish from it": func() error { return p.Publish(t.Context(), dir+"/put", "new") },
			"replace":         func() error { return p.Replace(t.Context(), dir+"/there") },
			"extend":          func() error { return p.Extend(t.Context(), dir+"/there", 8, []byte("new")) },
			"extend new":      func() error { return p.Extend(t.Context(), dir+"/new", 0, []byte("new")) },
			"rename into it":  func() error { return p.Rename(t.Context(), "file", dir+"/new") },
			"rename from it":  func() error { return p.Rename(t.Context(), dir+"/there", "new") },
			"remove":          func() error { return p.Remove(t.Context(), dir+"/there") },
			"create":          func() error { return p.Create(t.Context(), dir+"/new", []byte("new")) },
		}) {
			if p.encrypted() && strings.HasSuffix(use, " it") { // a file is bound to its name
				continue
			}
			err := try()
			require.ErrorContains(t, err, withoutOptions(p)+says, use)
			require.ErrorIs(t, err, fault.Corrupt, use)
			for _, kind := range []error{fs.ErrNotExist, backend.ErrExists, backend.ErrShort} {
				require.False(t, errors.Is(err, kind), "%s: %v", use, err)
			}
		}
	}
	require.Equal(t, before, files(t, p))
	require.Equal(t, there, snapshot(t, elsewhere))
}
