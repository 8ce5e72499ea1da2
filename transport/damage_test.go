package transport

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

func TestAPruneOnAnotherHostKnowsOfTheMastersDamage(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	record := finding.Open(t.Context(), m.g.Path(), nil)
	require.NoError(t, record.Add(t.Context(),
		finding.New(finding.DamagedObjects, finding.Broad, "", errors.New("x"))))
	m.backup(full)
	m.ship(dir)
	require.NoError(t, record.Clear(t.Context(), finding.DamagedObjects, finding.Broad)) // as seen from elsewhere
	for removed := range 2 {
		res, err := retention.Prune(t.Context(), backend.Dir(dir), retention.Options{Keep: retention.Keep{Last: 1}})
		require.NoError(t, err)
		require.Equal(t, removed, res.Chains[0].Removed)
		m.ship(dir)
	}
}

func TestTheDatOfATargetIsCompleteWhateverTheLengthOfTheOwn(t *testing.T) {
	for name, change := range map[string]func(lines []string) string{
		"it is truncated": func(lines []string) string { return lines[0] },
		"it is larger than MaxDat": func(lines []string) string {
			later := strings.Repeat("dir/", 1000) + lines[2]
			return strings.Join(lines, "") + strings.Repeat(later, repository.MaxDat/len(later)+1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), backend.Dir(t.TempDir())
			dat := repository.DatName(repository.StampOf(m.backup().File))
			m.backup()
			m.ship(string(dir))
			m.backup()
			want, err := os.ReadFile(m.repo.Path(dat))
			require.NoError(t, err)
			changed := change(strings.SplitAfter(string(want), "\n"))
			require.NoError(t, os.WriteFile(m.repo.Path(dat), []byte(changed), 0o644))
			m.ship(string(dir))
			got, err := os.ReadFile(dir.Path(dat))
			require.NoError(t, err)
			require.Equal(t, string(want), string(got))
		})
	}
}

func TestADamagedDatDoesNotReplaceThatOfATarget(t *testing.T) {
	m, dir := newMaster(t), backend.Dir(t.TempDir())
	dat := repository.DatName(repository.StampOf(m.backup().File))
	m.backup()
	m.ship(string(dir))
	want, err := os.ReadFile(m.repo.Path(dat))
	require.NoError(t, err)
	for i := range want {
		damaged := []byte(string(want))
		damaged[i] ^= 1
		require.NoError(t, os.WriteFile(m.repo.Path(dat), damaged, 0o644))
		require.NoError(t, os.RemoveAll(m.repo.Path("hints")))
		m.ship(string(dir))
		got, err := os.ReadFile(dir.Path(dat))
		require.NoError(t, err)
		require.Equal(t, string(want), string(got), "byte %d", i)
	}
}

// knownInTarget are the ways in which a target can know of damage. Each returns its repair.
var knownInTarget = map[string]func(*testing.T, backend.Dir) func() error{
	"a failed drill": func(t *testing.T, dir backend.Dir) func() error {
		require.NoError(t, repository.WriteDrill(t.Context(), dir, repository.Drill{Started: time.Now()}))
		return func() error { return os.RemoveAll(dir.Path("drills")) }
	},
	"a damaged file": func(t *testing.T, dir backend.Dir) func() error {
		record := finding.Open(t.Context(), "", dir)
		require.NoError(t, record.Add(t.Context(), finding.New(finding.DamagedRepository, 1, "", errors.New("x"))))
		return func() error { return record.Clear(t.Context(), finding.DamagedRepository, 1) }
	},
	"a standby": func(t *testing.T, dir backend.Dir) func() error {
		status := repository.StandbyStatus{Node: uuid.NewString(), Data: t.TempDir() + "/Data.fs", Role: "standby"}
		require.NoError(t, repository.WriteStandbyStatus(t.Context(), dir, status))
		require.NoError(t, finding.Open(t.Context(), status.Data, nil).
			Add(t.Context(), finding.New(finding.DamagedObjects, finding.Broad, "", errors.New("x"))))
		require.NoError(t, new(damagereport.Standby).Report(t.Context(), dir, status))
		return func() error { return os.Remove(dir.Path("standby/" + status.Node)) }
	},
}

func requireExpiring(t *testing.T, want int, dir backend.Dir, why ...any) {
	t.Helper()
	res, err := retention.Prune(t.Context(), dir, retention.Options{Keep: retention.Keep{Last: 1}, DryRun: true})
	require.NoError(t, err)
	require.Equal(t, want, res.Chains[0].Removed, why...)
}

func TestAPruneOfTheRepositoryKnowsWhatATargetKnows(t *testing.T) {
	for name, record := range knownInTarget {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), backend.Dir(t.TempDir())
			m.backup()
			m.ship(string(dir))
			repair := record(t, dir)
			m.backup(full)
			for range 2 { // the second shipment forwards it
				m.ship(string(dir))
				requireExpiring(t, 0, m.repo)
			}
			require.NoError(t, repair())
			m.ship(string(dir))
			requireExpiring(t, 1, m.repo)
			requireExpiring(t, 1, dir)
		})
	}
}

func TestNoFailedReadClearsTheReportOnATarget(t *testing.T) {
	for name, record := range knownInTarget {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), backend.Dir(t.TempDir())
			m.backup()
			m.backup(full)
			record(t, dir)
			readtest.Each(1, func(f *readtest.Fault) {
				_, _ = damagereport.Collect(t.Context(), m.repo, f.In(dir), "id", 1)
				requireExpiring(t, 0, m.repo, f)
			})
		})
	}
}

func TestDamagePassesUpACascadeButNotRoundAChangeOfRoles(t *testing.T) {
	near, far := backend.Dir(t.TempDir()), backend.Dir(t.TempDir())
	knownInTarget["a failed drill"](t, far)
	_, err := damagereport.Collect(t.Context(), near, far, "far", 1)
	require.NoError(t, err)
	for epoch, want := range map[int]bool{1: true, 2: false} {
		collected, err := damagereport.Collect(t.Context(), backend.Dir(t.TempDir()), near, "near", epoch)
		require.NoError(t, err)
		require.Equal(t, want, collected.AwaitsRepair)
	}
}
