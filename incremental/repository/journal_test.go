package repository

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// A journal belongs to the history as far as the host had it that was promoted, which must have the same transactions.
func TestAJournalCountsUpToThePromotedBoundary(t *testing.T) {
	data := someData(t, 6)
	all := transactionsIn(t, data)
	start, end := all[1].End(), all[5].End()
	inc := InJournal(history.Name{Epoch: 1, Number: 3}, start, data[start:end], nil)
	for _, c := range []struct {
		name     string
		position int64
		last     filestorage.TID
		end      int64 // 0: it is refused
	}{
		{"all of it", end, all[5].TID, end},
		{"more, which an increment has", end + 10, all[5].TID + 1, end},
		{"a part", all[3].End(), all[3].TID, all[3].End()},
		{"nothing", start, all[1].TID, start},
		{"another transaction that ends there", all[3].End(), all[3].TID + 1, 0},
		{"a place that is no boundary", all[3].End() + 10, all[3].TID, 0},
	} {
		had := history.Boundary{Position: c.position, LastTID: c.last}
		got, err := inc.upTo(history.Record{Entry: &history.Entry{Host: "b", Promotion: &history.Promotion{
			Boundary: &had}}})
		if c.end == 0 {
			require.ErrorIs(t, err, fault.Diverged, c.name)
			require.Contains(t, fault.Next(err), "run a backup on b")
			continue
		}
		require.NoError(t, err, c.name)
		require.Equal(t, c.end-start, int64(len(got.raw)), c.name)
	}
}
