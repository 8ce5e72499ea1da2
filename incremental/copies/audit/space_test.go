package audit_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/copies/audit"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
)

// limitOwnDisk gives the repository a disk with min-free, and that many bytes more.
func (s *site) limitOwnDisk(above int64) *atomic.Int64 {
	const minFree = 1 << 20
	s.Reserve.MinFree = new(int64(minFree))
	free := new(atomic.Int64)
	free.Store(minFree + above)
	s.t.Cleanup(diskspace.Simulate(func() (int64, int64) { return 1 << 30, free.Load() }, s.Repo.String()))
	return free
}

func TestBlobsWaitForSpaceAndAreCriticalInTheNewestChain(t *testing.T) {
	s := newSite(t)
	s.turn(s.own)
	want := s.files(s.own, needed)
	require.NoError(t, os.Remove(s.first(s.own, `^blobs/../`)))
	free := s.limitOwnDisk(-1 << 20)

	res := s.nextDay(s.own)
	require.Zero(t, res.Healed)
	require.ErrorContains(t, res.Damage, "is reserved for the site")
	require.NotErrorIs(t, res.Damage, fault.PutOff)

	free.Store(1 << 29)
	require.NoError(t, s.nextDay(s.own).Damage)
	require.Equal(t, want, s.files(s.own, needed))
	require.Empty(t, s.findings(s.own))
}

func TestAFileThatNoCopyHasIsNotPutOff(t *testing.T) {
	s := newSite(t)
	s.limitOwnDisk(0)
	require.NoError(t, os.Remove(s.first(s.own, `\.fsz$`)))
	require.ErrorIs(t, s.nextDay(s.own).Damage, fault.PutOff)

	require.NoError(t, os.Remove(s.first(s.target, `\.fsz$`)))
	damage := s.nextDay(s.own).Damage
	require.ErrorContains(t, damage, "no other copy has it")
	require.NotErrorIs(t, s.findings(s.own)[0].Err(), fault.PutOff)
}

func TestAPruneNeitherForcesNorReadsAFileThatIsPutOff(t *testing.T) {
	s := newSite(t)
	s.limitOwnDisk(0)
	lost := s.first(s.own, `\.fsz$`)
	require.NoError(t, os.Remove(lost))
	before := slices.Sorted(maps.Keys(s.files(s.own, needed)))

	from := &counted{Place: s.Shipped}
	goes := func(name string) bool { return name == filepath.Base(lost) }
	require.Error(t, s.Outlive(s.ctx, s.own, audit.Expiry{From: from, Goes: goes}), "the last copy must stay")
	require.Equal(t, before, slices.Sorted(maps.Keys(s.files(s.own, needed))))
	require.Zero(t, from.requests.Load())
}
