package repository

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

func TestALeaseLastsAsLongAsItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, inc := backend.Dir(t.TempDir()), Increment{Stamp: "2026-03-01-12-00-00"}
		NewLease(t.Context(), dir, inc).Release()
		time.Sleep(leaseRenew)
		require.NoDirExists(t, dir.Path("readers"), "a short read writes nothing")

		lease := NewLease(t.Context(), dir, inc)
		time.Sleep(leaseLasts + leaseRenew)
		readers, err := ReadReaders(t.Context(), dir, "")
		require.NoError(t, err)
		require.Len(t, readers, 1)
		require.Equal(t, inc.Stamp, readers[0].Stamp)
		require.False(t, readers[0].Expired(t.Context()))

		lease.Release()
		time.Sleep(2 * leaseRenew)
		readers, err = ReadReaders(t.Context(), dir, "")
		require.NoError(t, err)
		require.Empty(t, readers)
	})
}
