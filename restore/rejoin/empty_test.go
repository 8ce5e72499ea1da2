package rejoin_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
)

func TestEmptyTransactionsAreNoWorkOfAFormerMaster(t *testing.T) {
	for name, work := range map[string]int{"alone": 0, "after work": 2} {
		t.Run(name, func(t *testing.T) {
			f := restoretest.Following(t).FailOver(work)
			f.Continue(1)
			o := clientcache.Options{From: int64(len(restoretest.Read(t, f.Former))), Count: 100}
			require.NoError(t, clientcache.Expire(t.Context(), f.Former, o))
			before := restoretest.Read(t, f.Former)

			res, err := f.Rejoin()
			require.NoError(t, err)
			require.Equal(t, rejoin.Deltas, res.Way)
			require.EqualValues(t, work, res.Only.Transactions)
			require.Len(t, res.Shown, work)
			if work == 0 {
				require.Empty(t, res.Saved)
			} else {
				requireKept(t, res.Saved, before, f.Common)
			}
			f.Follow()
		})
	}
}
