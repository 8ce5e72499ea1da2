package placetest

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

const file = "2024-03-01-10-00-00.fsz"

// large is the size of a file that takes many requests.
func large() int { return testkit.Size(384<<10, 3<<20) }

// text returns n random bytes.
func text(seed uint64, n int) []byte {
	b := make([]byte, n)
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	_, _ = rand.NewChaCha8(key).Read(b) // never fails
	return b
}

func mustPut(t *testing.T, p Place, name string, content []byte) (sent int64) {
	t.Helper()
	sent, err := p.Put(t.Context(), name, bytes.NewReader(content), int64(len(content)), nil)
	require.NoError(t, err)
	return sent
}

func mustWrite(t *testing.T, p Place, name string, content []byte) {
	t.Helper()
	mustPut(t, p, name, content)
	require.NoError(t, p.Replace(t.Context(), name))
}

func get(t *testing.T, p Place, name string) []byte {
	t.Helper()
	r, err := p.Open(t.Context(), name)
	require.NoError(t, err)
	defer r.Close()
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	return b
}

func sameBytes(t *testing.T, want, got []byte) {
	t.Helper()
	require.True(t, bytes.Equal(want, got), "%d bytes, want %d, or others", len(got), len(want))
}

// names lists the published files.
func names(t *testing.T, p Place) (names []string) {
	t.Helper()
	entries, err := p.List(t.Context(), "")
	require.NoError(t, err)
	for _, e := range entries {
		if filepath.Ext(e.Name()) != durable.TempSuffix {
			names = append(names, e.Name())
		}
	}
	return names
}
