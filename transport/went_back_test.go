package transport

import (
	"bytes"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/restoretest"
)

// commitLive commits transactions that a live backup has brought the target only, when it is killed.
func (m *master) commitLive(dir string, n int) (file string) {
	m.t.Helper()
	for range n {
		_, err := m.g.CommitRandom(m.rng, 5, 500)
		require.NoError(m.t, err)
	}
	name, _, ok := restoretest.WriteJournal(m.t, m.repo, m.g.Path(), "", backend.Dir(dir))
	require.True(m.t, ok)
	return name
}

// goBack puts Data.fs back to a size that it had, as a snapshot does.
func (m *master) goBack(size int64) {
	m.t.Helper()
	require.NoError(m.t, m.g.Close())
	require.NoError(m.t, os.Truncate(m.g.Path(), size))
	var err error
	m.g, err = fixtures.Open(m.g.Path(), fixtures.Options{Now: func() time.Time { return m.now }, NoSync: true})
	require.NoError(m.t, err)
}

// A live backup may have brought a target more than its last increment. What a master ships that lacks it, because its
// host was put back to an older copy, takes its place only when a person says so.
func TestAHistoryThatLacksWhatALiveBackupHasBroughtIsNotShipped(t *testing.T) {
	for name, change := range map[string]func(*incremental.BackupOptions){
		"a delta": func(*incremental.BackupOptions) {},
		"a full":  full,
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.ship(dir)
			old := m.g.Size()
			lost := m.commitLive(dir, 2)
			m.goBack(old)
			m.backup(change)

			before := tree(t, dir)
			_, err := Ship(t.Context(), m.to(dir))
			require.ErrorIs(t, err, repository.ErrWentBack)
			require.Equal(t, 5, fault.ExitCode(err))
			require.Contains(t, fault.Next(err), "recover -r "+dir)
			after := tree(t, dir)
			maps.DeleteFunc(after, func(name, _ string) bool { return strings.HasSuffix(name, durable.TempSuffix) })
			require.Equal(t, before, after)

			o := m.to(dir)
			o.Replaced = true
			_, err = Ship(t.Context(), o)
			require.NoError(t, err)
			m.backup()
			m.ship(dir)
			after = tree(t, dir)
			require.Equal(t, before[lost], after[lost+durable.QuarantineSuffix])
			require.NotContains(t, after, lost)
		})
	}
}

// The increments that follow a live backup which was killed have what it has brought, or a pack has removed it.
func TestWhatALiveBackupHasLeftHoldsBackNoShipment(t *testing.T) {
	for name, do := range map[string]func(m *master){
		"a delta": func(m *master) { m.backup() },
		"a full":  func(m *master) { m.backup(full) },
		"a pack": func(m *master) {
			for range 2 {
				m.backup(func(o *incremental.BackupOptions) { o.Full = true })
				require.NoError(m.t, m.g.Pack(m.g.LastTID()))
			}
			m.backup()
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.ship(dir)
			m.commitLive(dir, 2)
			do(m)
			m.ship(dir)
			m.backup()
			m.ship(dir)
		})
	}
}

// A repository of another host has no Data.fs that tells. The target can be begun anew.
func TestARelayDoesNotTakeThePlaceOfWhatALiveBackupHasBrought(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	old := m.g.Size()
	lost := m.commitLive(dir, 1)
	m.goBack(old)
	m.backup()
	require.NoError(t, os.Rename(m.g.Path(), m.g.Path()+".away"))
	_, err := Ship(t.Context(), m.to(dir))
	require.ErrorIs(t, err, repository.ErrWentBack)
	require.Contains(t, fault.Next(err), "--anew --target "+dir)
	o := m.to(dir)
	o.Anew = true
	_, err = Ship(t.Context(), o)
	require.NoError(t, err)
	left, err := filepath.Glob(filepath.Join(dir, "quarantine-*", lost))
	require.NoError(t, err)
	require.Len(t, left, 1)
}

// A live backup continues a journal while the next increment is made. So that increment need not have all of it.
func TestAJournalBesideItsNextEntryIsNotForgotten(t *testing.T) {
	m := newMaster(t)
	m.backup()
	elsewhere := t.TempDir()
	_, err := m.g.CommitRandom(m.rng, 5, 500)
	require.NoError(t, err)
	old := m.g.Size()
	name := m.commitLive(elsewhere, 1) // it goes on while the next increment is made
	m.goBack(old)
	o := incremental.BackupOptions{Data: m.g.Path(), Repository: m.repo}
	_, err = incremental.Backup(t.Context(), o)
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(m.repo.Path(journal.Dir), 0o755))
	lost, err := os.ReadFile(elsewhere + "/" + name)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(m.repo.Path(name), lost, 0o644))

	m.now = m.now.Add(time.Minute)
	_, err = m.g.CommitRandom(m.rng, 5, 500)
	require.NoError(t, err)
	_, err = incremental.Backup(t.Context(), o)
	require.ErrorIs(t, err, repository.ErrWentBack)
	var log bytes.Buffer
	o.Replaced, o.Log = true, slog.New(slog.NewTextHandler(&log, nil))
	_, err = incremental.Backup(t.Context(), o)
	require.NoError(t, err)
	require.Contains(t, log.String(), "the journal was renamed")
	kept, err := os.ReadFile(m.repo.Path(name + durable.QuarantineSuffix))
	require.NoError(t, err)
	require.Equal(t, lost, kept)
}

func TestAPackHidesNoRollbackOfTheJournalOfATarget(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.write(1000)
	m.backup()
	m.ship(dir)
	old := m.g.Size()
	m.write(1000)
	m.commitLive(dir, 0)
	m.goBack(old)
	m.backup()
	m.pack()
	require.NoError(t, os.Remove(m.g.Path()+".old"))
	_, err := Ship(t.Context(), m.to(dir))
	require.ErrorIs(t, err, repository.ErrWentBack)
}

// The object of the journal is written again and packed, so the packed Data.fs shows no loss.
func TestAPackDoesNotExplainAJournalThatTheHistoryHasLeft(t *testing.T) {
	for name, c := range map[string]struct {
		isLost, isPromoted bool
		isTidied           bool // as a live backup does before it removes the older journals
	}{
		"a failover has lost it, and the target lags": {isLost: true, isPromoted: true},
		"a failover has lost it, and a live backup":   {isLost: true, isPromoted: true, isTidied: true},
		"a rollback has lost it":                      {isLost: true},
		"a failover has lost nothing":                 {isPromoted: true, isTidied: true},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.write(1000)
			first := m.backup()
			m.ship(dir)
			m.write(1000)
			old := m.g.Size()
			m.write(1000)
			file := m.commitLive(dir, 0)
			had := tree(t, dir)[file]
			switch {
			case !c.isLost:
				m.backup()
			case c.isTidied:
				m.goBack(first.Position)
			default:
				m.goBack(old)
				_, err := incremental.Backup(t.Context(), incremental.BackupOptions{Data: m.g.Path(),
					Repository: m.repo, Now: func() time.Time { return m.now.Add(time.Minute) }})
				require.NoError(t, err)
			}
			if c.isPromoted {
				m.promote()
			}

			m.now = m.now.Add(time.Hour)
			m.write(1000)
			m.pack()
			require.NoError(t, os.Remove(m.g.Path()+".old"))
			m.backup()
			o := m.to(dir)
			o.Replaced = !c.isPromoted
			_, err := Ship(t.Context(), o)
			require.NoError(t, err)
			if c.isTidied {
				left := repository.LeftJournals{Data: m.g.Path(), Own: m.repo, Log: slog.New(slog.DiscardHandler)}
				require.NoError(t, left.Settle(t.Context(), backend.Dir(dir), 2, []history.Name{first.Entry.Name}))
			}

			kept, isKept := tree(t, dir)[file+durable.QuarantineSuffix]
			require.Equal(t, c.isLost, isKept)
			if isKept {
				require.Equal(t, had, kept)
			}
		})
	}
}

// Only the journal of a target has a commit, whose object is written again.
func TestAJournalIsRemovedOnlyForAPackThatHasRemovedItsCommit(t *testing.T) {
	save := func(m *master) {
		m.now = m.now.Add(time.Minute)
		_, err := incremental.Backup(m.t.Context(), incremental.BackupOptions{Data: m.g.Path(), Repository: m.repo,
			Now: func() time.Time { return m.now }})
		require.NoError(m.t, err)
	}
	forgetOld := func(m *master) { require.NoError(m.t, os.Remove(m.g.Path()+".old")) }
	for name, c := range map[string]struct {
		change func(m *master, snapshot int64)
		want   error
		isKept bool
	}{
		"the only pack is older than the snapshot": {change: func(m *master, snapshot int64) {
			m.goBack(snapshot)
			m.write(1000)
		}, want: repository.ErrWentBack},
		"Data.fs.old has the commit": {change: func(m *master, _ int64) {
			m.write(1000)
			m.pack()
		}},
		"an increment has the commit": {change: func(m *master, _ int64) {
			m.write(1000)
			save(m)
			m.pack()
			forgetOld(m)
		}},
		"nothing shows that the pack has found the commit": {change: func(m *master, snapshot int64) {
			m.goBack(snapshot)
			m.write(1000)
			m.pack()
			forgetOld(m)
		}, isKept: true},
	} {
		for _, by := range []string{"ship", "a live backup"} {
			t.Run(name+"/"+by, func(t *testing.T) {
				m, dir := newMaster(t), t.TempDir()
				m.write(1000)
				m.write(1000, 1001)
				m.pack()
				forgetOld(m)
				save(m)
				m.ship(dir)
				snapshot := m.g.Size()
				m.write(1000)
				file := m.commitLive(dir, 0)
				had := tree(t, dir)[file]
				m.now = m.now.Add(time.Hour)
				c.change(m, snapshot)
				save(m)

				var log bytes.Buffer
				o := m.to(dir)
				o.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				var err error
				if by == "ship" {
					_, err = Ship(t.Context(), o)
				} else {
					of, _ := history.ParseName(filepath.Base(file))
					left := repository.LeftJournals{Data: m.g.Path(), Own: m.repo, Log: o.Log}
					err = left.Settle(t.Context(), backend.Dir(dir), 1, []history.Name{of})
				}
				require.ErrorIs(t, err, c.want)
				require.Empty(t, log.String())
				kept, isKept := tree(t, dir)[file+durable.QuarantineSuffix]
				require.Equal(t, c.isKept, isKept)
				if isKept {
					require.Equal(t, had, kept)
				}
			})
		}
	}
}
