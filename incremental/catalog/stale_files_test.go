package catalog_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/restoretest"
)

// promotionAfter returns the entry of a promotion that had the transactions up to last.
func promotionAfter(previous history.Ref, last filestorage.TID) *history.Entry {
	return &history.Entry{Name: history.Name{Epoch: previous.Epoch + 1}, Previous: &previous,
		Promotion: &history.Promotion{Boundary: &history.Boundary{LastTID: last}}}
}

func TestAPromotionReplacesTheEpochsFromItsPredecessorOn(t *testing.T) {
	promoted := &history.Entry{Name: history.Name{Epoch: 4}, Previous: &history.Ref{Name: history.Name{Epoch: 2}}}
	for epoch, want := range map[int]bool{1: false, 2: true, 3: true, 4: false} {
		require.Equal(t, want, catalog.IsEpochReplaced(epoch, promoted), "epoch %d", epoch)
	}
}

func TestAStaleIncrementHasCommitsAfterThePromotion(t *testing.T) {
	const file = "2024-03-01-10-30-00.deltafsz"
	const quarantined = file + durable.QuarantineSuffix
	entry := &history.Record{Entry: &history.Entry{Data: &history.Data{Boundary: history.Boundary{LastTID: 9}}}}
	stale := []repository.Increment{{File: file, End: 100, Entry: entry}}
	for name, c := range map[string]struct {
		boundary                 filestorage.TID
		stored, successors, want string
	}{
		"it has a later commit":             {8, file, "", file},
		"the promotion had all its commits": {9, file, "", ""},
		"it was removed":                    {8, "other", "", ""},
		"the successor has taken its name":  {8, file, file, ""},
		"it is in quarantine":               {8, quarantined, file, quarantined},
	} {
		dir := backend.Dir(t.TempDir())
		require.NoError(t, os.WriteFile(dir.Path(c.stored), nil, 0o600))
		repo, err := repository.Open(t.Context(), dir)
		require.NoError(t, err)
		past := &repository.Past{Stale: stale, Increments: []repository.Increment{{File: c.successors}}}
		require.Equal(t, c.want, catalog.StaleIncrement(repo, past, promotionAfter(entry.Ref(), c.boundary)), name)
	}
}

func TestAStaleJournalHasCommitsAfterThePromotion(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(1)
	v.Backup()
	entry := v.Increments()[0].Entry
	staleAfter := func(boundary filestorage.TID) string {
		name, err := catalog.StaleJournal(t.Context(), v.Repo, promotionAfter(entry.Ref(), boundary))
		require.NoError(t, err)
		return name
	}
	require.Empty(t, staleAfter(entry.Data.LastTID), "there is no journal")

	v.Commit(1)
	name, end, ok := restoretest.WriteJournal(t, v.Repo, v.G.Path(), "", v.Repo)
	require.True(t, ok)
	require.Equal(t, name, staleAfter(entry.Data.LastTID))
	require.Empty(t, staleAfter(end.LastTID))

	quarantined := name + durable.QuarantineSuffix
	require.NoError(t, os.Rename(v.Repo.Path(name), v.Repo.Path(quarantined)))
	require.Equal(t, quarantined, staleAfter(entry.Data.LastTID))
}
