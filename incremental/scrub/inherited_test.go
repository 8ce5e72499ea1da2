package scrub_test

import (
	"bytes"
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/scrub"
	"zodbrepl/restore/restoretest"
)

// threeRevisions returns a master with a full backup, and the positions of its second transaction.
func threeRevisions(t *testing.T) (p *restoretest.Pair, full string, start, end int64) {
	p = restoretest.NewPair(t)
	for range 3 {
		start, end = end, p.G.Size()
		_, err := p.G.Commit("u", "d", fixtures.Record{OID: 0, Data: []byte("one")},
			fixtures.Record{OID: 1, Data: []byte("two")})
		require.NoError(t, err)
	}
	return p, p.Repo.Path(p.Backup().File), start, end
}

func TestNoChangedByteIsForgottenAfterAFullBackupHasIt(t *testing.T) {
	_, _, start, end := threeRevisions(t)
	for at := start; at < end; at++ {
		if !restoretest.Sampled(int(at), 3, 0) {
			continue
		}
		p, full, _, _ := threeRevisions(t)
		p.Step(1)
		good, stored := restoretest.Read(t, p.G.Path()), restoretest.Read(t, full)
		restoretest.Overwrite(t, p.G.Path(), at, []byte{good[at] ^ 2})
		require.NoError(t, os.Truncate(full, 30))
		res, err := incremental.Backup(t.Context(), incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo,
			Now: p.Now, Log: slog.New(slog.DiscardHandler)})
		require.True(t, err != nil || res.Damage != nil, at)
		require.NoError(t, os.WriteFile(full, stored, 0o640))

		found := compare(t.Context(), t, p.G.Path(), p.Repo, 0)
		if !found.IsDamaged() || !found.IsMendable() || !bytes.Equal(good, mendedBytes(t, found, p.G.Size())) {
			t.Errorf("byte %d of the transaction: %v", at-start, found.Err())
		}
		restoretest.Overwrite(t, p.G.Path(), at, good[at:at+1])
		assert.NoError(t, compare(t.Context(), t, p.G.Path(), p.Repo, 0).Err(), "repaired: %d", at-start)
	}
}

// A pack writes the status and the pointers anew, and copies the ids.
func TestAChangedIDIsFoundByTheRecords(t *testing.T) {
	p, _, start, _ := threeRevisions(t)
	chains, _, err := scrub.Chains(t.Context(), p.Repo)
	require.NoError(t, err)
	record := start + filestorage.TxnHeaderSize + 2
	for id, at := range map[string]int64{"tid": start + 7, "oid": record + 7, "tid of a record": record + 15} {
		for _, bit := range []byte{1, 2} { // the first gives the oid of the other record
			data := restoretest.Read(t, p.G.Path())
			data[at] ^= bit
			report, err := scrub.CompareRecords(t.Context(), scrub.Options{Data: inMemory{bytes.NewReader(data)},
				Name: "Data.fs", Chain: chains[0], Sources: []backend.Source{p.Repo}})
			require.NoError(t, err)
			assert.True(t, report.IsDamaged(), "%s, bit %d", id, bit)
		}
	}
}

type inMemory struct{ *bytes.Reader }

func (m inMemory) Size() (int64, error) { return m.Reader.Size(), nil }
