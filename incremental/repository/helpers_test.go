package repository

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/codec"
)

// someData returns a Data.fs of n transactions.
func someData(t *testing.T, n int) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "Data.fs")
	now, rng := time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC), rand.New(rand.NewPCG(1, 2))
	g, err := fixtures.Create(path, fixtures.Options{Now: func() time.Time { return now }, NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	for range n {
		now = now.Add(time.Second)
		_, err := g.CommitRandom(rng, 3, 600)
		require.NoError(t, err)
	}
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	return raw
}

// counting counts the bytes that are read.
type counting struct {
	filestorage.Reader
	bytes *atomic.Int64
}

func (c counting) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.Reader.ReadAt(p, off)
	c.bytes.Add(int64(n))
	return n, err
}

func writeFile(t testing.TB, path, content string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
}

func encoded(t testing.TB, c codec.Codec, raw []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := c.NewWriter(&b, codec.Effort{})
	_, err := w.Write(raw)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return b.Bytes()
}
