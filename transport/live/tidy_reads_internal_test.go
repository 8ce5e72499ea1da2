package live

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

func TestNoFailedReadLosesAJournalWithTheOnlyCopyOfACommit(t *testing.T) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	had, err := g.Commit("", "", fixtures.Record{OID: 1, Data: []byte("N.")})
	require.NoError(t, err)
	stale, now := history.Name{Epoch: 1, Number: 9}, history.Name{Epoch: 2, Number: 3}
	for name, c := range map[string]struct {
		of                   history.Name
		isDamaged, isReached bool
	}{
		"of a stale master":                      {stale, false, true},
		"with a damaged frame":                   {stale, true, true},
		"in a target that is reached at the end": {stale, false, false},
		"with the name of the next journal":      {now, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			hash := history.Hash{1}
			enc, b, err := journal.Begin(journal.Header{Entry: history.Ref{Name: c.of, SHA256: hash},
				Boundary: history.Boundary{Position: 4, EndHash: hash}})
			require.NoError(t, err)
			for i := range int64(2) {
				b = enc.Append(b, journal.Frame{Start: 4 + i, End: 5 + i, Last: had + filestorage.TID(i),
					Raw: []byte{1}})
			}
			if c.isDamaged {
				b[journal.HeaderBytes] ^= 1
			}
			readtest.Each(1, func(f *readtest.Fault) {
				dir := backend.Dir(t.TempDir())
				require.NoError(t, dir.Extend(t.Context(), journal.Name(c.of), 0, b))
				m := &master{Options: Options{Data: g.Path(), Log: slog.New(slog.DiscardHandler)}}
				if p := f.In(dir); !c.isReached || m.tidy(t.Context(), p, now) == nil {
					require.NoError(t, p.Extend(t.Context(), journal.Name(now), 0, nil))
					_ = m.removeOlder(t.Context(), p, now)
				}
				kept, err := os.ReadFile(dir.Path(journal.Name(c.of) + ".quarantine"))
				if err != nil {
					kept, _ = os.ReadFile(dir.Path(journal.Name(c.of)))
				}
				require.True(t, string(b) == string(kept), f.String())
			})
		})
	}
}
