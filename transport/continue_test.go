package transport

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

// lose begins a new, empty repository.
func (m *master) lose() { m.repo = backend.Dir(m.t.TempDir()) }

func (m *master) continuing(targets ...string) ContinueOptions {
	return ContinueOptions{Repository: m.repo, Data: m.g.Path(), Targets: targets}
}

// After the loss of its repository a master continues the history that a target holds, with a full. The target and
// its standbys follow it.
func TestALostRepositoryIsContinued(t *testing.T) {
	for name, change := range map[string]func(m *master){
		"and nothing else happened":   func(m *master) {},
		"and Data.fs was packed":      func(m *master) { require.NoError(m.t, m.g.Pack(m.g.LastTID()-1)) },
		"behind a promotion":          func(m *master) { m.promote(); m.backup(); m.ship(m.target) },
		"right behind a promotion":    func(m *master) { m.promote(); m.ship(m.target) },
		"behind an offer taken back":  func(m *master) { m.withdraw(m.offer()); m.ship(m.target) },
		"and there was only one full": func(m *master) {},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMaster(t)
			m.target = t.TempDir()
			m.backup()
			if name != "and there was only one full" {
				m.backup()
			}
			m.ship(m.target)
			change(m)
			before := m.increments()
			m.lose()
			from, err := Continue(t.Context(), m.continuing(m.target))
			require.NoError(t, err)
			require.Equal(t, m.target, from)
			require.Equal(t, "full", m.backup().Action)
			require.Equal(t, "delta", m.backup().Action)
			require.Len(t, m.ship(m.target)[0].Increments, 2)
			require.Len(t, increments(t, backend.Dir(m.target)), len(before)+2)
			usable(t, m.target)
			usable(t, string(m.repo))
			m.ship(t.TempDir())

			from, err = Continue(t.Context(), m.continuing(m.target))
			require.NoError(t, err)
			require.Empty(t, from, "the repository has a log")
		})
	}
}

// Of several targets the one with the newest entry is continued, and none is left out.
func TestTheNewestOfTheTargetsIsContinued(t *testing.T) {
	m, old, newest := newMaster(t), t.TempDir(), t.TempDir()
	m.backup()
	m.ship(old, newest)
	m.backup()
	m.ship(newest)
	m.lose()
	_, err := Continue(t.Context(), m.continuing(old, t.TempDir(), newest, "/does/not/exist"))
	require.ErrorContains(t, err, "/does/not/exist", "what cannot be read may have later entries")
	require.NotEmpty(t, fault.Next(err))
	require.Empty(t, tree(t, string(m.repo)))
	from, err := Continue(t.Context(), m.continuing(old, t.TempDir(), newest))
	require.NoError(t, err)
	require.Equal(t, newest, from)
	m.backup()
	m.ship(old, newest)
}

func TestThereIsNothingToContinue(t *testing.T) {
	m, other, dir := newMaster(t), newMaster(t), t.TempDir()
	other.now = other.now.AddDate(1, 0, 0)
	other.backup()
	other.ship(dir)
	m.backup()
	m.lose()
	from, err := Continue(t.Context(), m.continuing(t.TempDir(), dir))
	require.NoError(t, err)
	require.Empty(t, from)
	require.Empty(t, tree(t, string(m.repo)))
}

func TestAnotherHostsHistoryIsContinuedOnlyWhenAdopted(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.backup()
	m.writtenBy("bms9", 1)
	m.ship(dir)
	m.lose()
	o := m.continuing(dir)
	_, err := Continue(t.Context(), o)
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "bms9")
	require.ErrorContains(t, err, hostname(t))
	require.Contains(t, fault.Next(err), "--adopt")
	require.Empty(t, tree(t, string(m.repo)))
	o.Adopt = true
	from, err := Continue(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, dir, from)
	require.Equal(t, "full", m.backup(func(o *incremental.BackupOptions) { o.Adopt = true }).Action)
	m.ship(dir)
	usable(t, dir)
}

// A master that has lost its repository does not know that another host was promoted. Neither that one's transactions
// nor --adopt let it take the place back.
func TestAStaleMasterWithoutARepositoryContinuesNothing(t *testing.T) {
	for _, lacks := range []bool{false, true} {
		m, dir := newMaster(t), t.TempDir()
		m.backup()
		m.ship(dir)
		old, err := os.ReadFile(m.g.Path())
		require.NoError(t, err)
		successor := m.twin()
		successor.promote()
		if lacks {
			successor.backup()
		}
		successor.writtenBy("bms2", 2)
		successor.ship(dir)
		require.NoError(t, os.WriteFile(m.g.Path(), old, 0o644))
		m.lose()
		for _, adopt := range []bool{false, true} {
			o := m.continuing(dir)
			o.Adopt = adopt
			_, err = Continue(t.Context(), o)
			require.ErrorIs(t, err, fault.Refused)
			require.ErrorContains(t, err, "bms2 was promoted")
			require.Contains(t, fault.Next(err), "zodbrepl rejoin")
			require.Equal(t, !lacks, strings.Contains(fault.Next(err), "--replaced"))
			require.Empty(t, tree(t, string(m.repo)))
		}
		if o := m.continuing(dir); lacks {
			o.takesOver = true
			_, err = Continue(t.Context(), o)
			require.ErrorIs(t, err, fault.Diverged)
		}
	}
}

// A Data.fs that was restored from an old copy, or that of a stale master, lacks what the target has.
func TestADataThatLacksTransactionsIsNotContinued(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	old, err := os.ReadFile(m.g.Path())
	require.NoError(t, err)
	m.backup()
	m.ship(dir)
	m.lose()
	o := m.continuing(dir)
	require.NoError(t, os.WriteFile(o.Data, old, 0o644))
	_, err = Continue(t.Context(), o)
	require.ErrorIs(t, err, fault.Diverged)
	require.Contains(t, fault.Next(err), "--replaced")
	require.Empty(t, tree(t, string(m.repo)))

	m.goBack(int64(len(old)))
	o.Replaced = true
	_, err = Continue(t.Context(), o)
	require.NoError(t, err)
	m.backup(func(o *incremental.BackupOptions) { o.Replaced = true })
	m.ship(dir)
	m.requireRecovered(dir)
}

// A promoted node delivers its promotion to a target that ends before it, and continues one that has it.
func TestATargetWithoutThePromotionIsNotContinued(t *testing.T) {
	m, old, newest := newMaster(t), t.TempDir(), t.TempDir()
	m.backup()
	m.ship(old)
	epoch := m.promote().Epoch
	m.ship(newest)
	m.lose()
	o := m.continuing(old)
	o.Promoted = epoch
	from, err := Continue(t.Context(), o)
	require.NoError(t, err)
	require.Empty(t, from)
	o.Targets = []string{old, newest}
	from, err = Continue(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, newest, from)
	require.Equal(t, "delta", m.backup().Action, "so the former master need not build its Data.fs anew")
	m.ship(newest)
	usable(t, newest)
	usable(t, string(m.repo))
}

// What keeps the chain of a target from being copied keeps no new master from its backup: a damaged file there, or a
// run that died.
func TestANewMasterIsBackedUpWhateverHappensToItsOldChain(t *testing.T) {
	begin := func() (*master, ContinueOptions) {
		m, dir := newMaster(t), t.TempDir()
		m.backup()
		m.backup()
		epoch := m.promote().Epoch
		m.ship(dir)
		m.lose()
		o := m.continuing(dir)
		o.Promoted = epoch
		return m, o
	}
	requireGoesOn := func(m *master, o ContinueOptions) {
		t.Helper()
		_, err := Continue(t.Context(), o)
		require.NoError(t, err)
		m.backup()
		m.ship(o.Targets[0])
		usable(t, string(m.repo))
	}
	for _, which := range []int{0, 1} {
		m, o := begin()
		file := backend.Dir(o.Targets[0]).Path(published(increments(t, backend.Dir(o.Targets[0])))[which])
		require.NoError(t, os.Remove(file))
		requireGoesOn(m, o)
	}
	for _, how := range []moment{beforeEffect, afterEffect, inTheMiddle} {
		for nth, died := testkit.Size(1+3*int(how), 1), true; died; nth += testkit.Size(10, 1) {
			m, o := begin()
			f := &faulty{at: nth, how: how, then: errDead}
			_, _ = Continue(f.under(t.Context()), o)
			died = f.dead
			requireGoesOn(m, o)
		}
	}
}

// A repository that was restored without its log, or in part, loses no moment: neither to readers, nor to prune.
func TestARepositoryThatLostItsLogKeepsItsMoments(t *testing.T) {
	for name, c := range map[string]struct {
		lose   func(m *master)
		action string
		chains []int // how many increments each has afterwards
	}{
		"all data is there": {func(m *master) {}, "delta", []int{3, 3}},
		"no .dat is there": {func(m *master) {
			for _, inc := range m.increments() {
				require.NoError(m.t, os.RemoveAll(m.repo.Path(string(inc.Stamp)+".dat")))
			}
		}, "delta", []int{3, 3}},
		"the newest increment is missing": {func(m *master) {
			require.NoError(m.t, os.Remove(m.repo.Path(m.increments()[4].File)))
		}, "full", []int{3, 1, 1}},
		"the newest chain is missing": {func(m *master) {
			for _, inc := range m.increments()[3:] {
				require.NoError(m.t, os.Remove(m.repo.Path(inc.File)))
			}
		}, "full", []int{3, 1}},
		"the target lacks the newest increment": {func(m *master) { m.backup() }, "delta", []int{3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := standard(t), t.TempDir()
			m.ship(dir)
			c.lose(m)
			for _, lost := range []string{history.Dir, "hints"} {
				require.NoError(t, os.RemoveAll(m.repo.Path(lost)))
			}
			from, err := Continue(t.Context(), m.continuing(dir))
			require.NoError(t, err)
			require.Equal(t, dir, from)
			require.Equal(t, c.action, m.backup().Action)
			_, err = retention.Prune(t.Context(), m.repo, retention.Options{Local: m.repo,
				Keep: retention.Keep{Last: 10}})
			require.NoError(t, err)
			usable(t, string(m.repo))
			repo, err := repository.Open(t.Context(), m.repo)
			require.NoError(t, err)
			chains, _, err := repo.Chains(t.Context())
			require.NoError(t, err)
			found := []int{}
			for _, chain := range chains {
				found = append(found, len(chain.Increments))
			}
			require.Equal(t, c.chains, found)
			m.ship(dir)
			usable(t, dir)
		})
	}
}

var errDied = errors.New("the process died")

// The log appears whole, or not at all.
func TestAContinuationThatDiesIsRepeated(t *testing.T) {
	for _, at := range []string{"name given", "temporary file written", "pruned", "renamed"} {
		t.Run(at, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.backup()
			m.ship(dir)
			m.lose()
			func() {
				defer func() { require.Equal(t, errDied, recover()) }()
				_, _ = Continue(crashpoint.With(t.Context(), func(point string) {
					if point == at {
						panic(errDied)
					}
				}), m.continuing(dir))
			}()
			listing, err := repository.ReadLog(m.repo).Listing(t.Context())
			require.NoError(t, err)
			require.Equal(t, at == "renamed", len(listing.Entries) > 0)
			_, err = Continue(t.Context(), m.continuing(dir))
			require.NoError(t, err)
			require.Equal(t, "full", m.backup().Action)
			m.ship(dir)
			usable(t, dir)
		})
	}
}

// withdraw takes an offer back.
func (m *master) withdraw(offer history.Record) {
	at, e := offer.Ref(), *offer.Entry
	e.Kind, e.Offer, e.Name, e.Previous = history.Withdrawn, nil, at.Next(), &at
	m.add(&e)
}
