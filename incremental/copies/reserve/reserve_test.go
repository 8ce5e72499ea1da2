package reserve_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/internal/sys/diskspace"
)

func TestTheReserveFollowsWhatADiskHas(t *testing.T) {
	for name, c := range map[string]struct {
		uses reserve.Uses
		want int64
	}{
		"nothing of the site":  {reserve.Uses{DiskSize: 1 << 40, MinFree: new(int64(5)), Full: 70}, 0},
		"a large disk":         {reserve.Uses{DiskSize: 1 << 40, IsUsed: true}, 1 << 30},
		"a small disk":         {reserve.Uses{DiskSize: 1000, IsUsed: true}, 100},
		"a setting counts all": {reserve.Uses{DiskSize: 1000, IsUsed: true, MinFree: new(int64(900))}, 900},
		"Data.fs and copies":   {reserve.Uses{DiskSize: 1000, IsUsed: true, Copies: 2, Full: 70, Data: 3}, 243},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, reserve.Of(c.uses).Total()) })
	}
}

func TestAnUrgentWriteLeavesMinFreeUnlessItIsTiny(t *testing.T) {
	r := reserve.Reserve{MinFree: 1000, Backups: 500, Pack: 500}
	require.EqualValues(t, 2000, r.Left(reserve.CanWait, 800))
	require.EqualValues(t, 1000, r.Left(reserve.Urgent, 5000))
	require.EqualValues(t, 792, r.Left(reserve.Urgent, 800))
}

func TestConcurrentWritesTakeExactlyWhatIsAboveTheReserve(t *testing.T) {
	dir := t.TempDir()
	var used, measured atomic.Int64
	defer diskspace.Simulate(func() (int64, int64) { measured.Add(1); return 1000, 1000 - used.Load() }, dir)()
	guard := reserve.Site{MinFree: new(int64(300))}.Guard()
	write := reserve.Write{To: reserve.Copy(backend.Dir(dir), dir), Bytes: 100}

	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			release, err := guard.Claim(t.Context(), reserve.CanWait, write)
			if err == nil {
				used.Add(100)
				release()
			} else if !errors.As(err, new(*reserve.Shortage)) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, 700, used.Load())

	before := measured.Load()
	require.Error(t, guard.Check(t.Context(), reserve.CanWait, write))
	require.Equal(t, before, measured.Load(), "a disk that has refused is not asked again")
}

func TestClaimsThatAreNotWrittenYetCount(t *testing.T) {
	dir := t.TempDir()
	defer diskspace.Simulate(func() (int64, int64) { return 1000, 1000 }, dir)()
	write := reserve.Write{To: reserve.Copy(backend.Dir(dir), dir), Bytes: 500}
	require.NoError(t, reserve.Site{}.Guard().Check(t.Context(), reserve.CanWait, write))
	require.Error(t, reserve.Site{}.Guard().Check(t.Context(), reserve.CanWait, write, write))
}
