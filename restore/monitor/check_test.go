package monitor_test

import (
	"context"
	"io/fs"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// checkMaster returns the verdict on the master of a pair, so long after its last transaction.
func checkMaster(t *testing.T, p *restoretest.Pair, after time.Duration) (monitor.Status, monitor.Verdict) {
	t.Helper()
	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Places: []monitor.Place{
		{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped, Local: string(p.Shipped)}}})
	require.NoError(t, err)
	return s, s.Check(monitor.Limits{Age: time.Hour, Lag: 2 * time.Hour}, s.LastTime.Add(after))
}

// found returns the level and the findings of a verdict, each with a remedy.
func found(t *testing.T, v monitor.Verdict) (triage.Level, []string) {
	t.Helper()
	var texts []string
	for _, f := range v.Findings {
		require.NotEmpty(t, f.Next.String(), f.Text)
		texts = append(texts, f.Text)
	}
	return v.Level, texts
}

func TestACheckOfAMasterFindsWhatIsNotCopied(t *testing.T) {
	p := restoretest.Following(t)
	s, v := checkMaster(t, p, 24*time.Hour)
	level, texts := found(t, v)
	require.Equal(t, triage.OK, level, texts)
	require.Empty(t, texts, "a quiet database is protected")
	require.Len(t, s.Copies, 3)
	require.Equal(t, []bool{false, false, true}, []bool{s.Copies[0].Standby, s.Copies[1].Standby, s.Copies[2].Standby})
	require.NotZero(t, s.Copies[0].Free)
	require.NotZero(t, s.Copies[0].Full)

	before := p.G.Size()
	p.Grow(3)
	s, v = checkMaster(t, p, 20*time.Minute)
	require.Equal(t, triage.OK, v.Level, "less than half of the limit")
	for _, c := range s.Copies {
		require.EqualValues(t, 3, c.Missing)
		require.Equal(t, p.G.Size()-before, c.Bytes)
		require.Less(t, s.LastTime.Sub(c.Since), time.Minute)
	}
	_, v = checkMaster(t, p, 40*time.Minute)
	level, texts = found(t, v)
	require.Equal(t, triage.Warning, level)
	require.Len(t, texts, 2, "the standby may take longer")
	_, v = checkMaster(t, p, 90*time.Minute)
	level, texts = found(t, v)
	require.Equal(t, triage.Critical, level)
	require.Regexp(t, "^"+p.Repo.String()+" has been missing 3 transactions for 1h30m", texts[0])

	p.Backup()
	_, v = checkMaster(t, p, 90*time.Minute)
	_, texts = found(t, v)
	require.Len(t, texts, 2, "nothing was shipped")
	_, v = checkMaster(t, p, 3*time.Hour)
	require.Len(t, v.Findings, 2)
	for _, f := range v.Findings {
		require.Contains(t, f.Next.String(), "zodbrepl backup runs", "the standby has what its repository has")
	}
	p.Ship()
	_, v = checkMaster(t, p, 3*time.Hour)
	level, texts = found(t, v)
	require.Equal(t, triage.Critical, level)
	require.Len(t, texts, 1)
	require.Contains(t, texts[0], p.Data+" has been missing 3 transactions")
	require.Contains(t, v.Findings[0].Next.String(), "zodbrepl watch runs on the standby")
}

func TestACheckOfAMasterAfterAPackGoesByTransactions(t *testing.T) {
	p := restoretest.Following(t)
	require.NoError(t, p.G.Pack(p.Newest().LastTID))
	p.Grow(2)
	s, _ := checkMaster(t, p, 0)
	for _, c := range s.Copies {
		require.EqualValues(t, 2, c.Missing)
	}
}

// reopen has a server open the master's Data.fs, which was changed.
func reopen(p *restoretest.Pair, how func(string, fixtures.Options) (*fixtures.Grower, error)) {
	require.NoError(p.T, os.RemoveAll(p.G.Path()+".index"))
	g, err := how(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(p.T, err)
	p.G = g
}

func TestACheckFindsADataFsThatIsNotTheOneThatWasBackedUp(t *testing.T) {
	p := restoretest.Following(t)
	earlier, err := os.ReadFile(p.G.Path())
	require.NoError(t, err)
	p.Step(1)
	_, err = p.Watch()
	require.NoError(t, err)
	requireWentBack := func() {
		t.Helper()
		s, v := checkMaster(t, p, 0)
		level, texts := found(t, v)
		require.Equal(t, triage.Critical, level)
		require.Len(t, texts, 1, "one cause is one finding")
		require.Contains(t, texts[0], "Data.fs was replaced or rolled back")
		_, err := incremental.Backup(t.Context(), incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo})
		require.ErrorIs(t, err, fault.Diverged)
		require.Equal(t, fault.Next(err), v.Findings[0].Next.String())
		require.Len(t, s.Copies, 3)
		for _, c := range s.Copies {
			require.Zero(t, c.Missing, "it is no part of the same history")
		}
	}
	require.NoError(t, p.G.Close())
	require.NoError(t, os.WriteFile(p.G.Path(), earlier, 0o644))
	requireWentBack()
	reopen(p, fixtures.Open)
	p.Grow(1)
	requireWentBack()
	require.NoError(t, p.G.Pack(p.G.LastTID()))
	requireWentBack()
	require.NoError(t, os.Remove(p.G.Path()+".old"))
	requireWentBack()

	require.NoError(t, p.G.Close())
	require.NoError(t, os.Remove(p.G.Path()))
	reopen(p, fixtures.Create)
	requireWentBack()
	p.Grow(1)
	requireWentBack()

	other := restoretest.NewPair(t)
	other.SetClock(p.Clock.Add(time.Hour))
	other.Grow(1)
	other.Repo, other.Shipped = p.Repo, p.Shipped
	_, v := checkMaster(t, other, 0)
	level, texts := found(t, v)
	require.Equal(t, triage.Critical, level, "it is the repository of another database: %s", texts)
}

func TestWhatACheckCannotReadIsUnknown(t *testing.T) {
	p := restoretest.Following(t)
	require.NoError(t, os.Rename(string(p.Shipped), string(p.Shipped)+".away"))
	s, v := checkMaster(t, p, 0)
	level, texts := found(t, v)
	require.Equal(t, triage.Unknown, level)
	require.Len(t, texts, 1)
	require.True(t, s.Copies[1].Unknown)
	require.Equal(t, "none", s.Condition.Name, "the master may go on")
	require.Contains(t, s.Copies[1].Problem, "log: repository "+string(p.Shipped)+" does not exist")
	require.Contains(t, s.Copies[1].Next.String(), "whether its file system is mounted")

	p.Grow(1)
	_, v = checkMaster(t, p, 2*time.Hour)
	require.Equal(t, triage.Critical, v.Level, "the other repository lacks something")

	require.NoError(t, os.Mkdir(string(p.Shipped), 0o755))
	_, v = checkMaster(t, p, 0)
	level, texts = found(t, v)
	require.Equal(t, triage.Critical, level)
	require.Contains(t, texts[0], "the repository has no backup yet")
	require.Contains(t, v.Findings[0].Next.String(), "check its path and its mount")

	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path()})
	require.NoError(t, err)
	require.Equal(t, triage.Unknown, s.Check(monitor.Limits{}, p.Now()).Level, "no copy is known")
}

// slow is a repository that needs time to answer. The master goes on meanwhile.
type slow struct {
	backend.Source
	meanwhile func()
}

func (s slow) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	s.meanwhile()
	return s.Source.List(ctx, dir)
}

func TestWhatIsCommittedWhileAPlaceIsReadIsNoLagOfAnother(t *testing.T) {
	p := restoretest.Following(t)
	commits := 0
	places := []monitor.Place{{Source: p.Repo}, {Source: slow{p.Shipped, func() { commits++; p.Grow(1) }}}}
	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Places: places})
	require.NoError(t, err)
	require.Positive(t, commits)
	require.Equal(t, "master", s.Role)
	for _, c := range s.Copies {
		require.Zero(t, c.Missing, c.Where)
	}
}

func TestAPackWhileAPlaceIsReadIsNoReplacement(t *testing.T) {
	p := restoretest.Following(t)
	packs := 0
	places := []monitor.Place{{Source: slow{p.Repo, func() {
		if packs++; packs == 1 {
			require.NoError(t, p.G.Pack(p.G.LastTID()))
			p.Step(1)
		}
	}}}}
	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Places: places})
	require.NoError(t, err)
	require.Positive(t, packs)
	require.Empty(t, s.Copies[0].Problem)
	require.Equal(t, "none", s.Condition.Name)
}

func TestACheckOfAMasterFindsItsSuccessor(t *testing.T) {
	p := restoretest.Following(t)
	_, err := p.Promote()
	require.NoError(t, err)
	s, v := checkMaster(t, p, 0)
	level, texts := found(t, v)
	require.Equal(t, triage.Critical, level)
	require.Equal(t, "superseded", s.Condition.Name)
	require.Contains(t, texts[0], "superseded")
}

// The new master backs up into the target, which so has later transactions than the old one.
func TestATargetOfTheSuccessorIsNoCopyOfAFormerMaster(t *testing.T) {
	p := restoretest.Following(t)
	p.Grow(2) // only here
	p.PromoteAnother("successor")
	target := monitor.Place{Source: p.Shipped, Local: string(p.Shipped)}
	requireUncounted := func(own backend.Dir) {
		t.Helper()
		s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Places: []monitor.Place{
			{Source: own, Local: string(own)}, target}})
		require.NoError(t, err)
		v := s.Check(monitor.Limits{Age: time.Hour}, s.LastTime)
		require.Equal(t, "superseded", s.Condition.Name)
		require.EqualValues(t, 2, *s.Others[0].OnlyHere)
		require.Contains(t, v.Findings[0].Text, "only this host has 2 transactions")
		require.Contains(t, s.Copies[1].Problem, "was promoted")
		require.Contains(t, v.Findings[0].Next.String(), "zodbrepl rejoin")
		m := monitor.Metrics{}
		m.SetStatus("", s, v)
		for name, values := range map[string]map[string]float64{"lag": m["zodbrepl_copy_lag_seconds"],
			"missing": m["zodbrepl_copy_missing_transactions"]} {
			require.NotContains(t, values, `storage="",copy="`+p.Shipped.String()+`"`, name)
		}
		page, err := monitor.Page("", monitor.Sites{Databases: []monitor.Site{{Status: &s, Verdict: v}}}, p.Now())
		require.NoError(t, err)
		require.NotRegexp(t, "is up to date|nothing yet", string(page))
	}
	requireUncounted(p.Repo)
	requireUncounted(p.Repo + "-unmounted")
	require.NoError(t, restoretest.Carry(p.Shipped, p.Repo)) // as the next ship does, which is refused
	requireUncounted(p.Repo)
	require.NoError(t, p.G.Pack(p.G.LastTID()))
	require.NoError(t, os.Remove(p.G.Path()+".old"))
	requireUncounted(p.Repo)
}

func TestAnUndeliveredPromotionIsNotAnotherOnes(t *testing.T) {
	p := restoretest.Following(t)
	_, err := p.Promote()
	require.NoError(t, err)
	s, err := readStatus(t, monitor.StatusOptions{Data: p.Data, Places: []monitor.Place{
		{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped, Local: string(p.Shipped)}}})
	require.NoError(t, err)
	level, texts := found(t, s.Check(monitor.Limits{Age: time.Hour}, s.LastTime))
	require.Equal(t, triage.Warning, level, "the next backup delivers it: %s", texts)
	require.Len(t, texts, 1)
	require.Empty(t, s.Others)
}

func TestACheckOfAStandby(t *testing.T) {
	p := restoretest.Following(t)
	limits := monitor.Limits{Age: time.Minute, Lag: time.Hour}
	check := func(source backend.Source, after time.Duration) (triage.Level, []string) {
		s := statusOf(t, p.Data, source)
		require.Equal(t, triage.Critical, s.Check(limits, p.Clock).Level, "no watch runs")
		s.LockedBy = 1
		return found(t, s.Check(limits, p.Clock.Add(after)))
	}
	level, texts := check(p.Shipped, 24*time.Hour)
	require.Equal(t, triage.OK, level, texts)
	p.Step(1)
	p.Step(1)
	level, _ = check(p.Shipped, 20*time.Minute)
	require.Equal(t, triage.OK, level)
	level, _ = check(p.Shipped, 45*time.Minute)
	require.Equal(t, triage.Warning, level)
	level, texts = check(p.Shipped, 2*time.Hour)
	require.Equal(t, triage.Critical, level)
	require.Contains(t, texts[0], "2 entries are not applied for 2h")
	level, _ = check(backend.Dir(p.Dir+"/missing"), 0)
	require.Equal(t, triage.Unknown, level)
}

func TestADiskThatFillsUp(t *testing.T) {
	for _, c := range []struct {
		free, full int64
		level      triage.Level
	}{{20 << 30, 10 << 30, triage.OK}, {5 << 30, 10 << 30, triage.Warning}, {100 << 20, 10, triage.Critical},
		{0, 10, triage.Critical}} {
		repo := monitor.Copy{Where: "repo", LastTID: 1, Free: &c.free, Full: c.full}
		s := monitor.Status{Role: "none", Copies: []monitor.Copy{repo}}
		require.Equal(t, c.level, s.Check(monitor.Limits{Free: 1 << 30}, time.Now()).Level)
	}
}

func TestADiskThatWillBeFullSoon(t *testing.T) {
	now, free, daily := time.Now(), int64(20<<30), int64(5<<30)
	for _, role := range []string{"none", "standby"} {
		s := monitor.Status{Role: role, LockedBy: 1, Copies: []monitor.Copy{{Where: "repo", LastTID: 1, Free: &free,
			Daily: &daily, FullAt: now.AddDate(0, 0, 4)}}}
		level, texts := found(t, s.Check(monitor.Limits{Full: 7 * 24 * time.Hour}, now))
		require.Equal(t, triage.Warning, level)
		require.Equal(t, []string{"repo: 20.00 GiB are free, and the repository grows by 5.00 GiB a day"}, texts)
		require.Equal(t, triage.OK, s.Check(monitor.Limits{Full: 3 * 24 * time.Hour}, now).Level)
	}
}

func TestAMeasureIsWrittenAsPlugInsDo(t *testing.T) {
	m := monitor.Measure{Label: "/mnt/it's=a|b", Seconds: 12.3, Warning: 450, Critical: 900}
	require.Equal(t, "'/mnt/it_s_a_b'=12s;450;900;0", m.String())
}

func TestAStandbyThatHasMovedIsOneCopy(t *testing.T) {
	p := restoretest.Following(t)
	statuses, err := os.ReadDir(p.Shipped.Path("standby"))
	require.NoError(t, err)
	require.Len(t, statuses, 1)
	name := "standby/" + statuses[0].Name()
	old, err := os.ReadFile(p.Shipped.Path(name))
	require.NoError(t, err)
	p.Step(1)
	_, err = p.Watch()
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(p.Repo.Path("standby"), 0o755))
	require.NoError(t, os.WriteFile(p.Repo.Path(name), old, 0o644))
	s, v := checkMaster(t, p, 24*time.Hour)
	require.Equal(t, triage.OK, v.Level, v.Findings)
	require.Len(t, s.Copies, 3)
}

// ZODB gives every transaction a later tid than the one before, also after its clock was wrong.
func TestAClockThatWasAheadHidesNoLag(t *testing.T) {
	p := restoretest.Following(t)
	now := time.Now()
	p.SetClock(now.Add(24 * time.Hour))
	p.Grow(1)
	p.SetClock(now.Add(-3 * time.Hour))
	p.Step(1)
	_, err := p.Watch()
	require.NoError(t, err)
	p.SetClock(now.Add(-2 * time.Hour))
	p.Grow(1)
	p.Backup()
	p.Grow(1)
	requireSince := func(data string, ago ...time.Duration) {
		t.Helper()
		s, err := readStatus(t, monitor.StatusOptions{Data: data, Places: []monitor.Place{
			{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped, Local: string(p.Shipped)}}})
		require.NoError(t, err)
		for i, since := range ago {
			require.WithinDuration(t, now.Add(-since), s.Copies[i].Since, 5*time.Minute, s.Copies[i].Where)
		}
	}
	requireSince(p.G.Path(), 2*time.Hour, 2*time.Hour, 2*time.Hour)
	p.SetClock(now.Add(-time.Hour))
	p.Backup()
	p.Grow(1)
	requireSince(p.G.Path(), time.Hour, 2*time.Hour, 2*time.Hour)
	s, err := readStatus(t, monitor.StatusOptions{Places: []monitor.Place{{Source: p.Repo},
		{Source: p.Shipped}}})
	require.NoError(t, err)
	require.WithinDuration(t, now.Add(-2*time.Hour), s.Copies[1].Since, 5*time.Minute)

	p.Ship()
	_, err = p.Watch()
	require.NoError(t, err)
	p.SetClock(now.Add(24 * time.Hour))
	p.Step(1)
	arrived, err := os.Stat(p.Shipped.Path(p.Newest().Entry.Name.Path()))
	require.NoError(t, err)
	require.Equal(t, arrived.ModTime().UTC(), statusOf(t, p.Data, p.Shipped).BehindSince)
}

// Retention may remove an entry while the log is read, and a disk may damage one.
func TestAnEntryThatCannotBeReadEndsTheCount(t *testing.T) {
	p := restoretest.Following(t)
	for range 3 {
		p.Step(1)
	}
	p.SetClock(time.Now().Add(24 * time.Hour)) // the log tells since when a copy lacks what has a time of the future
	p.Grow(1)
	p.Backup()
	p.SetClock(time.Now())
	requireMissing := func(entries int64) {
		t.Helper()
		for _, data := range []string{p.G.Path(), ""} {
			s, err := readStatus(t, monitor.StatusOptions{Data: data, Places: []monitor.Place{
				{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped, Local: string(p.Shipped)}}})
			require.NoError(t, err)
			if data == "" {
				require.Equal(t, entries, s.Copies[len(s.Copies)-1].Missing)
			}
		}
	}
	requireMissing(4)
	name := p.Newest().Entry.Name
	name.Number--
	require.NoError(t, os.Remove(p.Repo.Path(name.Path())))
	requireMissing(1)
}

// A host that comes back from an older snapshot has an older repository, too. The targets have more.
func TestACheckFindsAHostThatWentBack(t *testing.T) {
	p := restoretest.Following(t)
	earlier, err := os.ReadFile(p.G.Path())
	require.NoError(t, err)
	snapshot := p.Dir + "/snapshot"
	restoretest.CopyDir(t, string(p.Repo), snapshot)
	p.Step(1)
	require.NoError(t, p.G.Close())
	require.NoError(t, os.WriteFile(p.G.Path(), earlier, 0o644))
	require.NoError(t, os.RemoveAll(string(p.Repo)))
	restoretest.CopyDir(t, snapshot, string(p.Repo))
	reopen(p, fixtures.Open)
	requireWentBack := func() {
		t.Helper()
		s, v := checkMaster(t, p, 0)
		level, texts := found(t, v)
		require.Equal(t, triage.Critical, level)
		require.Contains(t, texts[0], "went back to an older state")
		require.Contains(t, v.Findings[0].Next.String(), "zodbrepl promote on a standby")
		require.Empty(t, s.Others, "there is no other host")
	}
	requireWentBack()
	p.Grow(2)
	p.Backup()
	requireWentBack()
}

func TestABackupWhileATargetIsReadIsNoOlderMoment(t *testing.T) {
	p := restoretest.Following(t)
	steps := 0
	places := []monitor.Place{{Source: p.Repo}, {Source: slow{p.Shipped, func() {
		if steps++; steps == 1 {
			p.Step(1)
		}
	}}}}
	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Places: places})
	require.NoError(t, err)
	require.Positive(t, steps)
	require.Empty(t, s.Copies[1].Problem)
}

// A standby that has all transactions may lack blobs, because the master was backed up without them.
func TestACheckOfAStandbyCountsTheBlobsThatItLacks(t *testing.T) {
	s := monitor.Status{Role: "standby", LockedBy: 1, Blobs: &node.Blobs{Directory: "blobs", Whole: true}}
	require.NotContains(t, s.Check(monitor.Limits{}, time.Now()).Summary, "blob")
	s.Blobs.Lacking = 6
	require.Contains(t, s.Check(monitor.Limits{}, time.Now()).Summary, "except for 6 blobs that no backup had")
}

func TestACheckOfAMasterShowsTheDamageThatAStandbyHasFound(t *testing.T) {
	p := restoretest.Following(t)
	check := func() (triage.Level, []string) {
		_, err := p.Watch()
		require.NoError(t, err)
		_, v := checkMaster(t, p, 0)
		return found(t, v)
	}
	record := finding.Open(t.Context(), p.Data, nil)
	require.NoError(t, record.Add(t.Context(),
		finding.New(finding.DamagedObjects, finding.Broad, p.Data, fault.New(nil, "an object cannot be read"))))
	level, texts := check()
	require.Equal(t, triage.Warning, level)
	require.Contains(t, texts[0], "damaged-objects")
	require.NoError(t, record.Clear(t.Context(), finding.DamagedObjects, finding.Broad))
	level, texts = check()
	require.Equal(t, triage.OK, level, texts)
}

// The notifications ask Uncleared.
func TestWhatIsUnclearedIsWhatACheckFindsCritical(t *testing.T) {
	for name, c := range map[string]struct {
		kind     finding.Kind
		depth    finding.Depth
		inTarget bool
		want     triage.Level
	}{
		"a damaged repository":         {finding.DamagedRepository, finding.Broad, false, triage.Critical},
		"a damaged target":             {finding.DamagedRepository, finding.Broad, true, triage.Critical},
		"blobs of this node":           {finding.DamagedBlobs, finding.Broad, false, triage.Critical},
		"blobs of another node":        {finding.DamagedBlobs, finding.Broad, true, triage.OK},
		"what another host has sent":   {finding.DamagedObjects, finding.Recent, false, triage.OK},
		"a backup without blobs warns": {finding.BlobsLeftOut, finding.Recent, false, triage.Warning},
	} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			places := []monitor.Place{{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped}}
			record := finding.Open(t.Context(), "", places[map[bool]int{true: 1}[c.inTarget]].Source)
			require.NoError(t, record.Add(t.Context(), finding.New(c.kind, c.depth, "/x", fault.New(nil, "bad"))))
			_, v := checkMaster(t, p, 0)
			require.Equal(t, c.want, v.Level)
			err := monitor.Uncleared(t.Context(), monitor.StatusOptions{Data: p.G.Path(), Places: places})
			if c.want != triage.Critical {
				require.NoError(t, err)
				return
			}
			require.EqualError(t, err, v.Findings[0].Text)
			require.Equal(t, v.Findings[0].Next.String(), fault.Next(err))
		})
	}
}

// lister notes the directories that are listed.
type lister struct {
	backend.Source
	dirs *[]string
}

func (l lister) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	*l.dirs = append(*l.dirs, dir)
	return l.Source.List(ctx, dir)
}

// Both listings are as long as the history, so the first is not needed any more when the second is made.
func TestACheckListsTheLogAndThenTheRepositoryOnce(t *testing.T) {
	p := restoretest.Following(t)
	var dirs []string
	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(),
		Places: []monitor.Place{{Source: lister{p.Repo, &dirs}, Local: string(p.Repo)}}})
	require.NoError(t, err)
	require.Positive(t, *s.Copies[0].Size)
	long := slices.DeleteFunc(dirs, func(d string) bool { return d != "log" && d != "" })
	require.Equal(t, []string{"log", ""}, long)
}
