package transport

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

// refuses requires that nothing is sent to dir, and returns the error.
func (m *master) refuses(dir string, kind error) error {
	m.t.Helper()
	before := tree(m.t, dir)
	res, err := Ship(m.t.Context(), m.to(dir))
	require.ErrorIs(m.t, err, kind)
	require.NotEmpty(m.t, fault.Next(err))
	require.NotEmpty(m.t, fault.Kept(err))
	require.Equal(m.t, before, tree(m.t, dir))
	require.Empty(m.t, res[0].Increments)
	require.Zero(m.t, res[0].Sent)
	return err
}

func TestATargetOfAnotherDatabaseIsRefused(t *testing.T) {
	m, other, dir := newMaster(t), newMaster(t), t.TempDir()
	m.backup()
	other.backup()
	other.ship(dir)
	err := m.refuses(dir, fault.Diverged)
	require.Equal(t, 5, fault.ExitCode(err))
}

func TestTwoMastersOfOneEpochAreADivergence(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	other := m.twin()
	m.backup()
	other.backup()
	other.ship(dir)
	err := m.refuses(dir, fault.Diverged)
	require.ErrorContains(t, err, "another history")
	require.ErrorContains(t, err, "the last entry that both have is 00001-0000000001")
}

func TestTwoPromotionsToOneEpochAreADivergence(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	other := m.twin()
	m.promote()
	m.backup()
	m.ship(dir)
	other.promote()
	other.refuses(dir, fault.Diverged) // also before it has an increment of its own
	other.backup()
	other.refuses(dir, fault.Diverged)
}

// Every target knows of the promotion, and they are served at once: it is recorded once.
func TestAPromotionInTheTargetsStopsTheFormerMaster(t *testing.T) {
	m := newMaster(t)
	m.backup()
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()}
	m.ship(dirs...)
	other := m.twin()
	promoted := other.promote()
	other.backup()
	other.ship(dirs...)
	m.backup()
	res, err := Ship(t.Context(), m.to(dirs...))
	require.ErrorIs(t, err, fault.Refused)
	require.Equal(t, 3, fault.ExitCode(err))
	require.Contains(t, fault.Next(err), "zodbrepl rejoin")
	for _, r := range res {
		require.Contains(t, r.Error, "was promoted")
		require.Contains(t, r.Error, timeOf(promoted.Entry))
		require.Contains(t, r.Error, "does not have the last backups of this host")
		require.NotContains(t, r.Error, "recorded")
		require.Zero(t, r.Sent)
	}
	listing, err := repository.ReadLog(m.repo).Listing(t.Context())
	require.NoError(t, err)
	require.Equal(t, []history.Name{{Epoch: 1}, {Epoch: 1, Number: 1}, {Epoch: 1, Number: 2}, {Epoch: 1, Number: 3},
		{Epoch: 2}}, listing.Entries)
	_, err = incremental.Backup(t.Context(), incremental.BackupOptions{Data: m.g.Path(), Repository: m.repo})
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "was promoted")
	// The new master continues.
	other.backup()
	require.Len(t, other.ship(dirs[0])[0].Increments, 1)
}

func TestAPromotionThatCannotBeRecordedIsStillARefusal(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	other := m.twin()
	other.promote()
	other.ship(dir)
	lock, err := repository.Lock(t.Context(), m.repo)
	require.NoError(t, err)
	err = m.refuses(dir, fault.Refused)
	require.ErrorContains(t, err, "could not be recorded")
	require.Equal(t, 3, fault.ExitCode(err))
	require.NoError(t, lock.Close())
	require.NotContains(t, m.refuses(dir, fault.Refused).Error(), "recorded")
}

// A process that dies between the two entries leaves a closed log, and the next run copies the promotion.
func TestARunThatDiesBetweenTheEndAndTheNextEpochIsCompleted(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	other := m.twin()
	promoted := other.promote()
	other.ship(dir)
	m.add(closing(repository.OpenLog(m.repo).Sight(t.Context(), history.Line{}, history.Hint{}), promoted.Entry))
	m.refuses(dir, fault.Refused)
	r, err := repository.ReadLog(m.repo).Read(t.Context(), promoted.Name)
	require.NoError(t, err)
	require.Equal(t, promoted.Ref(), r.Ref())
}

// What a stale master has shipped before the promoted node ships is stale. Its data is in quarantine on the target,
// so that repozo does not take it; its entries stay.
func TestTheIncrementsOfAStaleMasterAreInQuarantine(t *testing.T) {
	for name, stale := range map[string]func(m *master){
		"deltas":                    func(m *master) { m.backup(); m.backup() },
		"a full":                    func(m *master) { m.backup(full) },
		"increments of other names": func(m *master) { m.now = m.now.Add(1234567890); m.backup(); m.backup(full) },
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.backup()
			m.ship(dir)
			other := m.twin()
			stale(m)
			m.ship(dir)
			before := tree(t, dir)
			other.promote()
			other.backup()
			other.backup()
			other.ship(dir)
			after := tree(t, dir)
			for _, inc := range m.increments()[2:] {
				require.True(t, before[inc.File] == after[inc.File+".quarantine"], "%s was changed", inc.File)
			}
			for _, inc := range other.increments() {
				require.Equal(t, tree(t, string(other.repo))[inc.File], after[inc.File])
			}
			_, err := verify.Repository(t.Context(), backend.Dir(dir), verify.Options{})
			require.NoError(t, err)
			m.backup()
			require.Equal(t, 3, fault.ExitCode(m.refuses(dir, fault.Refused)))
			other.backup()
			require.Len(t, other.ship(dir)[0].Increments, 1)
		})
	}
}

// A full may come across a hole: the first of a new target, and one of a source that was pruned. When another host
// ends the epoch in that hole at the same moment, it finds the full, and ends the epoch behind it as well.
func TestAFullThatArrivesBehindTheEndOfAnEpochIsFollowedByAnEnd(t *testing.T) {
	for name, had := range map[string]int{"in a new target": 0, "in one that was behind": 1} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), backend.Dir(t.TempDir())
			m.backup()
			other := m.twin()
			if had > 0 {
				m.ship(string(dir))
			}
			m.backup()
			m.backup(full)
			late := m.increments()[2]
			other.promote()
			other.backup(full)
			end, ended := history.Name{Epoch: 1, Number: int64(had + 1)}, false
			f := &faulty{before: func(call string) {
				switch {
				case call == "create "+end.Path():
					ended = true
				case ended && call == "list log":
					ended = false
					data := tree(t, string(m.repo))[late.File]
					require.NoError(t, os.WriteFile(dir.Path(late.File), []byte(data), 0o644))
					there := *m
					there.repo = dir
					there.add(late.Entry.Entry)
				}
			}}
			o := other.to(string(dir))
			o.All = false
			_, err := Ship(f.under(t.Context()), o)
			require.NoError(t, err)
			r, err := repository.ReadLog(dir).Read(t.Context(), late.Entry.Next())
			require.NoError(t, err)
			require.Equal(t, history.Closed, r.Kind)
			m.refuses(string(dir), fault.Refused)
		})
	}
}

// offer adds the offer of the role to the log of the repository.
func (m *master) offer() history.Record {
	m.t.Helper()
	last := m.increments()[len(m.increments())-1].Entry
	at := last.Ref()
	e := *last.Entry
	e.Kind, e.Data, e.Name, e.Previous = history.Offered, nil, at.Next(), &at
	e.Offer = &history.Offer{Successor: uuid.NewString(), SuccessorHost: "bms2", Acceptance: uuid.NewString(),
		Target: "/mnt/zodb"}
	return m.add(&e)
}

// The next number in the successor's repository decides an offer. The own log copies the outcome, and then it goes to
// the other targets.
func TestTheOutcomeOfAnOfferIsCopied(t *testing.T) {
	for kind, follows := range map[history.Kind]string{history.Withdrawn: "delta", history.Taken: ""} {
		t.Run(string(kind), func(t *testing.T) {
			m, successor, third := newMaster(t), t.TempDir(), t.TempDir()
			m.backup()
			offer := m.offer()
			m.ship(successor, third)
			there := *m
			there.repo = backend.Dir(successor)
			at := offer.Ref()
			e := *offer.Entry
			e.Kind, e.Offer, e.Name, e.Previous = kind, nil, at.Next(), &at
			if kind == history.Taken {
				e.Host, e.Promotion = "bms2", &history.Promotion{ID: uuid.NewString()}
			}
			outcome := there.add(&e)
			m.ship(successor)
			m.ship(third)
			m.ship(successor, third) // nothing is left to do
			for _, dir := range []string{string(m.repo), third} {
				r, err := repository.ReadLog(backend.Dir(dir)).Read(t.Context(), outcome.Name)
				require.NoError(t, err)
				require.Equal(t, outcome.Ref(), r.Ref())
			}
			if follows != "" {
				require.Equal(t, follows, m.backup().Action)
				m.ship(successor, third)
				m.same(successor)
				m.same(third)
			}
		})
	}
}

// The epoch was closed here while the offer was taken back there: a run that cannot copy the outcome ends.
func TestAnOutcomeThatTheRepositoryContradictsEndsTheRun(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	offer := m.offer()
	m.ship(dir)
	there := *m
	there.repo = backend.Dir(dir)
	there.withdraw(offer)
	e := *offer.Entry
	e.Promotion = &history.Promotion{ID: uuid.NewString()}
	e.Offer = nil
	m.add(closing(repository.OpenLog(m.repo).Sight(t.Context(), history.Line{}, history.Hint{}), &e))
	_, err := Ship(t.Context(), m.to(dir))
	require.ErrorIs(t, err, fault.Busy)
	require.NotEmpty(t, fault.Next(err))
}

// A standby's repository feeds a third host, which the master may feed as well.
func TestARelaySendsWhatItHas(t *testing.T) {
	m := standard(t)
	m.writtenBy("bms1", 1)
	relay, third := *m, t.TempDir()
	relay.repo = backend.Dir(t.TempDir())
	m.ship(string(relay.repo))
	relay.ship(third)
	relay.same(third)
	other := m.twin()
	other.promote()
	other.ship(third)
	require.Empty(t, relay.ship(third)[0].Increments, "the target has all that the relay has, and more")
	other.ship(string(relay.repo))
	relay.ship(third)
	relay.same(third)
}

func TestALostRepositoryIsFilledFromATarget(t *testing.T) {
	m, dir := standard(t), t.TempDir()
	m.ship(dir)
	lost := tree(t, string(m.repo))
	m.repo = backend.Dir(t.TempDir())
	from := *m
	from.repo = backend.Dir(dir)
	from.ship(string(m.repo))
	require.Equal(t, lost, tree(t, string(m.repo)))
	require.Equal(t, "delta", m.backup().Action)
	require.Len(t, m.ship(dir)[0].Increments, 1)
	m.same(dir)
}

// Data.fs has all, and another history has begun in the repository.
func TestARepositoryThatWentBackIsFilledFromATarget(t *testing.T) {
	m, dir, before := standard(t), t.TempDir(), t.TempDir()
	require.NoError(t, os.CopyFS(before, os.DirFS(string(m.repo))))
	m.backup()
	m.ship(dir)
	m.repo = backend.Dir(before)
	m.backup()
	m.refuses(dir, fault.Diverged)
	from := *m
	from.repo = backend.Dir(dir)
	o := from.to(before)
	o.All, o.Anew = true, true
	_, err := Ship(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, "delta", m.backup().Action)
	m.ship(dir)
	require.Equal(t, published(m.increments()), published(increments(t, backend.Dir(dir))))
}

func TestATargetThatHoldsAnotherHistoryIsBegunAnewWhenAsked(t *testing.T) {
	for name, fill := range map[string]func(m *master, dir string){
		"another database": func(m *master, dir string) {
			other := newMaster(m.t)
			other.backup()
			other.backup()
			other.ship(dir)
			journal := filepath.Join(dir, "journal", "00001-0000000001") // of a live backup
			require.NoError(m.t, os.Mkdir(filepath.Dir(journal), 0o755))
			require.NoError(m.t, os.WriteFile(journal, []byte("frames"), 0o644))
		},
		"another promotion": func(m *master, dir string) {
			other := m.twin()
			other.promote()
			other.backup()
			other.ship(dir)
			m.promote()
		},
		"a damaged log": func(m *master, dir string) {
			m.ship(dir)
			entry := m.increments()[1].Entry.Name.Path()
			require.NoError(m.t, os.WriteFile(filepath.Join(dir, entry), []byte("{"), 0o644))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.backup()
			fill(m, dir)
			before := tree(t, dir)
			_, err := Ship(t.Context(), m.to(dir))
			require.Error(t, err)
			require.Equal(t, before, tree(t, dir))
			o := m.to(dir)
			o.Anew = true
			_, err = Ship(t.Context(), o)
			require.NoError(t, err)
			kept := 0
			for name, content := range tree(t, dir) {
				if strings.HasPrefix(name, "quarantine-") {
					_, old, _ := strings.Cut(name, "/")
					require.Equal(t, before[old], content)
					require.NoError(t, os.Remove(filepath.Join(dir, name)))
					kept++
				}
			}
			require.Equal(t, len(before), kept)
			m.same(dir)
			_, err = Ship(t.Context(), o)
			require.NoError(t, err)
			m.same(dir)
		})
	}
}

// A run that dies leaves a target that is refused as before, until a run with Anew completes it.
func TestATargetThatIsBegunAnewIsNeverAHalf(t *testing.T) {
	m, other := newMaster(t), newMaster(t)
	m.backup()
	other.backup()
	other.backup()
	for n := 1; ; n++ {
		dir := t.TempDir()
		other.ship(dir)
		o := m.to(dir)
		o.Anew = true
		moved := 0
		f := &faulty{then: errDead}
		f.before = func(call string) {
			if strings.HasPrefix(call, "rename ") {
				if moved++; moved == n {
					f.at = f.calls + 1
				}
			}
		}
		_, err := Ship(f.under(t.Context()), o)
		if moved < n {
			require.NoError(t, err)
			require.Greater(t, n, 5)
			break
		}
		require.ErrorIs(t, err, errDead)
		m.refuses(dir, fault.Diverged)
		_, err = Ship(t.Context(), o)
		require.NoError(t, err)
		require.Equal(t, published(m.increments()), published(increments(t, backend.Dir(dir))))
	}
}

// A stale master does not get around a promotion by beginning its target anew.
func TestATargetWhereAnotherHostWasPromotedIsNotBegunAnew(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	other := m.twin()
	other.promote()
	other.ship(dir)
	m.backup()
	before := tree(t, dir)
	o := m.to(dir)
	o.Anew = true
	_, err := Ship(t.Context(), o)
	require.ErrorIs(t, err, fault.Refused)
	require.Equal(t, before, tree(t, dir))

	m.lose() // it begins another history, as it knows of no other
	m.backup()
	other.writtenBy("bms2", 2)
	dir = t.TempDir()
	other.ship(dir)
	before = tree(t, dir)
	o = m.to(dir)
	o.Anew = true
	_, err = Ship(t.Context(), o)
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "bms2 was promoted")
	require.Equal(t, before, tree(t, dir))
}

// A host went back to an older moment, and another one was promoted meanwhile. What the first has written since is
// stale, however many entries there are.
func TestAStaleBranchNeverTakesThePlaceOfAPromotion(t *testing.T) {
	for stale := range 4 {
		m, dir := newMaster(t), t.TempDir()
		m.backup()
		m.ship(dir)
		other := m.twin()
		other.backup()
		other.backup()
		other.promote()
		other.ship(dir)
		for range stale + 1 {
			m.backup()
		}
		before, own := tree(t, dir), tree(t, string(m.repo))
		for _, anew := range []bool{false, true} {
			o := m.to(dir)
			o.Anew = anew
			_, err := Ship(t.Context(), o)
			require.ErrorIs(t, err, fault.Diverged)
			require.ErrorContains(t, err, "the repository holds a stale history")
			require.Equal(t, before, tree(t, dir))
			require.Equal(t, own["log/00001-0000000003"], tree(t, string(m.repo))["log/00001-0000000003"])
		}
		back := m.to(string(m.repo))
		back.Repository, back.All = backend.Dir(dir), true
		_, err := Ship(t.Context(), back)
		require.ErrorIs(t, err, fault.Diverged)
		back.Anew = true
		_, err = Ship(t.Context(), back)
		require.NoError(t, err)
		require.Equal(t, published(other.increments()), published(m.increments()))
	}
}

func TestStandbyStatusesAreRead(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.backup()
	m.ship(dir)
	target, err := Open(dir, Options{})
	require.NoError(t, err)
	behind, foreign := someStatus(), someStatus()
	behind.Boundary, behind.Lineage = m.increments()[0].Boundary(), m.increments()[0].Entry.Lineage
	behind.Condition = "behind"
	foreign.Node, foreign.Condition, foreign.Message = uuid.NewString(), "gap", "a piece is missing"
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, behind))
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, foreign))
	own, entry := someStatus(), m.increments()[0].Entry
	own.Node, own.Host, own.Data = uuid.NewString(), entry.Host, entry.Path
	own.Role, own.Condition = "promoted", "promoted"
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, own))
	former := own
	former.Node, former.Host = uuid.NewString(), "bms3"
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, former))
	bad := "standby/" + uuid.NewString()
	require.NoError(t, os.WriteFile(filepath.Join(dir, bad), []byte("{nonsense"), 0o644))
	require.Empty(t, m.ship(dir)[0].Standbys, "nothing was shipped, and they were looked at just now")
	m.backup()
	log, said := logged()
	o := m.to(dir)
	o.Log = log
	res, err := Ship(t.Context(), o)
	require.NoError(t, err)
	require.ElementsMatch(t, []repository.StandbyStatus{behind, foreign, own, former}, res[0].Standbys)
	require.NotContains(t, said.String(), own.Node, "the master is no standby")
	require.Contains(t, said.String(), bad)
	require.Contains(t, said.String(), "the former master does not follow yet")
	require.NotContains(t, said.String(), "retire "+former.Node)
	require.Contains(t, said.String(), "a piece is missing")
	require.Contains(t, said.String(), "a standby lags")
	require.Equal(t, []Lag{{behind.Host, behind.Data, 1, m.increments()[1].Entry.Created}}, res[0].Lags)

	// A standby may be gone for good, and cron mails each warning.
	again := func() string {
		m.backup()
		said.Reset()
		_, err := Ship(t.Context(), o)
		require.NoError(t, err)
		return said.String()
	}
	out := again()
	require.NotContains(t, out, "level=WARN")
	require.Contains(t, out, "a standby lags")
	behind.Condition = "current"
	behind.Boundary = m.increments()[3].Boundary()
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, behind))
	former.Role, former.Condition = "standby", "behind" // it has rejoined, and watch does not run yet
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, former))
	out = again()
	require.NotContains(t, out, "a standby lags")
	require.Equal(t, 1, strings.Count(out, "a standby follows again"), out)
	behind.Boundary = m.increments()[4].Boundary()
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, behind))
	foreign.Condition = "damage"
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, foreign))
	out = again()
	require.Equal(t, 1, strings.Count(out, "level=WARN"), out)
	require.Contains(t, out, "zodbrepl retire "+foreign.Node)
}

// The standby's clock is ahead, and retention has removed the entry that it needs next.
func TestAPruneDoesNotEndTheLagOfAStandby(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.now = time.Now().Add(-2 * time.Hour)
	for range 4 {
		m.backup()
		m.ship(dir)
	}
	all := m.increments()
	standby := someStatus()
	standby.Boundary, standby.Lineage, standby.Applied = all[0].Boundary(), all[0].Entry.Lineage, time.Now()
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), backend.Dir(dir), standby))
	require.NoError(t, os.Remove(m.repo.Path(all[1].Entry.Name.Path())))

	log, said := logged()
	o := m.to(dir)
	o.Log, o.Statuses = log, true
	_, err := Ship(t.Context(), o)
	require.NoError(t, err)
	require.Contains(t, said.String(), "a standby lags")
}

func TestStandbyStatusesAreReadFromTimeToTime(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	target, err := Open(dir, Options{})
	require.NoError(t, err)
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, someStatus()))
	m.later(seenEvery)
	require.Len(t, m.ship(dir)[0].Standbys, 1)
	require.Empty(t, m.ship(dir)[0].Standbys)
}

// A backup was made with a clock that was a day ahead.
func TestAnEntryOfTheFutureDoesNotMakeAStandbyLate(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.now = time.Now().Add(-2 * time.Hour)
	m.backup()
	standby := someStatus()
	standby.Boundary, standby.Lineage = m.increments()[0].Boundary(), m.increments()[0].Entry.Lineage
	standby.Condition = "current"
	ship := func() string {
		log, said := logged()
		o := m.to(dir)
		o.Log, o.Statuses = log, true
		_, err := Ship(t.Context(), o)
		require.NoError(t, err)
		return said.String()
	}
	ship()
	target, err := Open(dir, Options{})
	require.NoError(t, err)
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), target, standby))
	made := m.now
	at := func(now time.Time) func(*incremental.BackupOptions) {
		return func(o *incremental.BackupOptions) { o.Now = func() time.Time { return now } }
	}
	m.backup(at(made.AddDate(0, 0, 1)))
	ship()
	require.NotContains(t, ship(), "lags", "nobody knows when it was made")
	m.backup(at(made.Add(time.Minute)))
	ship()
	require.Contains(t, ship(), "a standby lags", "a later one was made long ago")
}
