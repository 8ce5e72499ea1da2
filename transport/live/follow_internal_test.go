package live

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

func TestNoWrongBitReachesTheJournalOrItsBoundary(t *testing.T) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	last, err := g.Commit("", "", fixtures.Record{OID: 1, Data: make([]byte, 200<<10)})
	require.NoError(t, err)
	f, err := os.Open(g.Path())
	require.NoError(t, err)
	defer f.Close()
	sound, err := filestorage.NewFile(filestorage.OSFile{File: f}, g.Path())
	require.NoError(t, err)
	magic, err := sound.Magic()
	require.NoError(t, err)
	start := history.Boundary{Position: filestorage.MagicSize, EndHash: history.Hash{1}}
	journals, ends := map[history.Hash]bool{}, map[history.Boundary]bool{}
	readtest.EachWrongBit(filestorage.OSFile{File: f}, func(r readtest.Source) {
		data, err := filestorage.NewFile(r, g.Path())
		if err != nil {
			return
		}
		m := &master{Options: Options{Data: g.Path()}, stream: newStream(unobserved{}), at: start, magic: magic}
		m.Blobs.None = true
		m.enc, _, err = journal.Begin(journal.Header{Boundary: start,
			Entry: history.Ref{Name: history.Name{Epoch: 1, Number: 1}, SHA256: history.Hash{1}}})
		require.NoError(t, err)
		if _, err := m.take(t.Context(), f, data); err == nil && m.at.LastTID == last {
			journals[sha256.Sum256(m.stream.bytes)], ends[m.at] = true, true
		} else {
			require.Empty(t, m.stream.bytes)
		}
	})
	require.Len(t, journals, 1)
	require.Len(t, ends, 1)
}
