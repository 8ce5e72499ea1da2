package placetest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// ReadOnly tests a place that allows no change: it can be read, every change is refused with a remedy, and its files
// stay unchanged. Seed must have written its files.
func ReadOnly(t *testing.T, p Place) {
	before := snapshot(t, p.Dir)
	sameBytes(t, text(1, 100_000), get(t, p, file))
	require.Equal(t, []string{file}, names(t, p))

	for _, name := range []string{file, "other"} {
		sent, err := p.Put(t.Context(), name, bytes.NewReader(text(2, 70_000)), 70_000, nil)
		require.ErrorContains(t, err, "cannot be written", name)
		require.NotEmpty(t, fault.Next(err))
		require.Zero(t, sent)
	}
	for what, err := range supported(p, map[string]error{
		"publish":               p.Publish(t.Context(), file, "other"),
		"replace":               p.Replace(t.Context(), file),
		"extend":                p.Extend(t.Context(), file, 100_000, []byte("new")),
		"extend a new file":     p.Extend(t.Context(), "other", 0, []byte("new")),
		"rename":                p.Rename(t.Context(), file, "other"),
		"remove":                p.Remove(t.Context(), file),
		"create":                p.Create(t.Context(), "created", []byte("new")),
		"create in a directory": p.Create(t.Context(), entry, []byte("new")),
		"prove":                 backend.ProveExclusive(t.Context(), p),
	}) {
		require.ErrorContains(t, err, "cannot be written", what)
		require.NotEmpty(t, fault.Next(err), what)
	}
	require.Equal(t, before, snapshot(t, p.Dir))
}

// Seed writes the files that ReadOnly expects in dir: a published file and its temporary file.
func Seed(t *testing.T, dir string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(dir, file), text(1, 100_000), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, file+durable.TempSuffix), text(1, 50_000), 0o644))
}

// Full tests a place whose disk is full: the error says so, published files stay, and once there is room, only the
// rest is sent. The disk must have room for fewer than size bytes, but for more than Put may have under way at once;
// makeRoom makes room for all.
func Full(t *testing.T, p Place, size int, makeRoom func()) {
	mustWrite(t, p, "published", text(3, 1000))
	content := text(4, size)
	first, err := p.Put(t.Context(), file, bytes.NewReader(content), int64(size), nil)
	require.ErrorContains(t, err, "is full")
	require.NotEmpty(t, fault.Next(err))
	require.NotEmpty(t, fault.Kept(err))
	sameBytes(t, text(3, 1000), get(t, p, "published"))
	require.Equal(t, []string{"published"}, names(t, p))
	if p.Abilities().Has(backend.CanCreateExclusively) {
		err = nil // some room may be left, less than a write of Put takes at once
		for i := 0; err == nil && i < 64; i++ {
			err = p.Create(t.Context(), fmt.Sprintf("%s-%d", entry, i), text(5, backend.MaxCreate))
		}
		require.ErrorContains(t, err, "is full")
		require.NotEmpty(t, fault.Next(err))
		require.NotErrorIs(t, err, backend.ErrUnknown)
	}
	half, err := os.Stat(p.temp(file))
	require.NoError(t, err)
	require.Positive(t, half.Size())

	makeRoom()
	second := mustPut(t, p, file, content)
	t.Logf("%d bytes, of which %d were sent twice", size, max(0, first+second-int64(size)))
	require.Equal(t, int64(size)-half.Size(), second, "only the rest is sent")
	require.NoError(t, p.Replace(t.Context(), file))
	sameBytes(t, content, get(t, p, file))
}

// snapshot returns the names, contents and times of the files in dir.
func snapshot(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		fi, err := e.Info()
		require.NoError(t, err)
		b, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		all[e.Name()] = fi.ModTime().String() + string(b)
	}
	return all
}
