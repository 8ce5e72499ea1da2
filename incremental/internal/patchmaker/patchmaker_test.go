package patchmaker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/streams"
)

func TestOnlyAPatchThatGivesTheFullBackupIsReturned(t *testing.T) {
	good := fixtures.Plain()
	misread := bytes.Clone(good)
	misread[len(good)-10] ^= 1
	var tree streams.Tree
	tree.Write(good)
	for name, c := range map[string]struct {
		packed, tried []byte
		isGood        bool
	}{
		"all reads agree":             {good, good, true},
		"the packed file was misread": {misread, good, false},
		"the base has changed":        {good, misread, false},
	} {
		f, err := os.CreateTemp(t.TempDir(), "")
		require.NoError(t, err)
		next := good
		j := Start(t.Context(), f, func(context.Context) (io.Reader, func()) {
			return bytes.NewReader(next), func() { next = c.tried }
		}, io.NewSectionReader(bytes.NewReader(c.packed), 0, int64(len(good))))
		size, sum, err := j.Finish(&history.Data{RawTreeSHA256: tree.Sum(), StoredSize: 1 << 20})
		if j.Stop(); !c.isGood {
			require.ErrorContains(t, err, "does not give the bytes", name)
			continue
		}
		require.NoError(t, err)
		stored, _ := os.ReadFile(f.Name())
		require.Len(t, stored, int(size))
		require.Equal(t, history.Hash(sha256.Sum256(stored)), sum)
	}
}
