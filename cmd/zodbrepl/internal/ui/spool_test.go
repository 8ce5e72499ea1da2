package ui

import (
	"bytes"
	"io"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALargeSpoolUsesAFileIfItCan(t *testing.T) {
	text, dir := make([]byte, 3*spoolMemory/2), t.TempDir()
	_, _ = rand.NewChaCha8([32]byte{}).Read(text)
	for temp, inMemory := range map[string]int{dir: 1, filepath.Join(dir, "missing"): 3} {
		t.Setenv("TMPDIR", temp)
		var s Spool
		defer s.Close()
		for n := range 3 {
			s.Put(Piece{Chain: n}, func(w io.Writer) error {
				_, err := w.Write(text[n*len(text)/3:][:len(text)/3])
				return err
			})
		}
		var got bytes.Buffer
		for n := range 3 {
			require.NoError(t, s.WritePiece(&got, Piece{Chain: n}))
			if from, _, _ := s.pieces[Piece{Chain: n}].Outer(); from != s.file {
				inMemory--
			}
		}
		require.Zero(t, inMemory)
		require.True(t, bytes.Equal(text, got.Bytes()))
	}
}
