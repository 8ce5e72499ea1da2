package siterecord

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/transport"
)

// parseRules parses "within=14d monthly=12".
func parseRules(text string) rules {
	r := rules{}
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		r["keep-"+name] = value
	}
	return r
}

func TestANewMasterKeepsLongerRulesUntilAPersonChangesThem(t *testing.T) {
	first, second := master{"l", 1, "a"}, master{"l", 2, "b"}
	for name, c := range map[string]struct {
		writer               master
		keep, inherited, own string // keep begins with "off" if the writer did not prune
		want                 string
	}{
		"a raised policy":           {first, "within=90d monthly=12", "", "within=14d monthly=24", "within=90d"},
		"a rule that is missing":    {first, "within=2w yearly=-1", "", "within=14d", "yearly=-1"},
		"a month is over 30 days":   {first, "within=1mo", "", "within=30d", "within=1m"},
		"from two masters":          {first, "daily=7", "yearly=5", "daily=3", "daily=7 yearly=5"},
		"a target that was spared":  {first, "off within=7d", "", "within=14d", "last=-1"},
		"a site without a policy":   {first, "off", "", "within=14d", ""},
		"everything is kept anyway": {first, "within=90d", "", "last=-1", ""},
		"another history":           {master{"x", 1, "a"}, "within=90d", "", "within=14d", ""},
		"the master's own change":   {second, "within=90d", "", "within=14d", ""},
		"nothing has changed":       {second, "within=14d", "within=90d", "within=14d", "within=90d"},
		"one rule has changed":      {second, "within=14d", "within=90d yearly=5", "within=20d", "yearly=5"},
		"a first policy":            {second, "within=14d", "last=-1", "within=20d", ""},
	} {
		t.Run(name, func(t *testing.T) {
			keep, isOff := strings.CutPrefix(c.keep, "off")
			old := record{master: c.writer, Inherited: parseRules(c.inherited),
				settings: settings{Keep: parseRules(keep), Prunes: !isOff}}
			got, err := old.inheritedBy(second, settings{Keep: parseRules(c.own), Prunes: true}).parse()
			require.NoError(t, err)
			want, err := parseRules(c.want).parse()
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

// metered counts the requests to a target.
type metered struct {
	backend.Place
	reads, writes atomic.Int64
}

func (m *metered) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	m.reads.Add(1)
	return m.Place.Open(ctx, name)
}

func (m *metered) Replace(ctx context.Context, name string) error {
	m.writes.Add(1)
	return m.Place.Replace(ctx, name)
}

// testSite is a master that has shipped to a directory.
type testSite struct {
	Keeper
	t      *testing.T
	ctx    context.Context
	dir    backend.Dir
	target *metered
	policy Policy
}

func inSite(t *testing.T, test func(*testing.T, *testSite)) {
	synctest.Test(t, func(t *testing.T) {
		s := &testSite{t: t, dir: backend.Dir(t.TempDir()), policy: Policy{Prunes: true, TimeZone: "Europe/Berlin"}}
		s.ctx = nodename.With(t.Context(), "db1")
		s.policy.Keep.Monthly = 12
		s.target = &metered{Place: s.dir}
		s.Keeper = Keeper{HintLock: new(sync.Mutex),
			Repository: backend.Dir(t.TempDir()), Name: "vault", Target: s.target,
			Log: slog.New(slog.DiscardHandler), Policy: func() (Policy, error) { return s.policy, nil }}
		_, err := incremental.Backup(s.ctx, incremental.BackupOptions{Repository: s.Repository,
			Data: fixturetest.Copy(t, "plain.fs")})
		require.NoError(t, err)
		_, err = transport.Ship(s.ctx, transport.ShipOptions{Repository: s.Repository,
			Targets: []string{string(s.dir)}})
		require.NoError(t, err)
		test(t, s)
	})
}

// runLive keeps the record as a live backup does that ships once.
func (s *testSite) runLive() (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	shipped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx, shipped) })
	shipped <- struct{}{}
	synctest.Wait()
	stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(stop)
	return stop
}

func (s *testSite) ask() Report {
	r, err := Ask(s.ctx, s.dir)
	require.NoError(s.t, err)
	return r
}

func TestAMasterWritesItsRecordOnlyAfterAChange(t *testing.T) {
	inSite(t, func(t *testing.T, s *testSite) {
		began := time.Now()
		stop := s.runLive()
		time.Sleep(time.Hour - time.Second)
		require.Equal(t, [2]int64{12, 1}, [2]int64{s.target.reads.Load(), s.target.writes.Load()})
		stop()
		for range 60 { // cron
			time.Sleep(time.Minute)
			s.AfterShipment(s.ctx)
		}
		require.Equal(t, [2]int64{24, 1}, [2]int64{s.target.reads.Load(), s.target.writes.Load()})

		r := s.ask()
		require.Equal(t, s.policy, Policy{r.Keep, r.Prunes, r.TimeZone})
		require.Equal(t, "db1", r.Host)
		require.WithinDuration(t, began, r.LastWritten, time.Second)

		s.policy.Keep.Monthly = 24
		s.AfterShipment(s.ctx)
		require.Equal(t, 24, s.ask().Keep.Monthly, "a changed policy does not wait")

		require.NoError(t, os.Remove(s.dir.Path(fileName)))
		time.Sleep(compareEvery)
		s.AfterShipment(s.ctx)
		require.True(t, s.ask().HasPolicy)
	})
}

func TestTheRecordOfALiveBackupOfRelease12IsReadAndReplacedOnce(t *testing.T) {
	inSite(t, func(t *testing.T, s *testSite) {
		s.AfterShipment(s.ctx)
		r, _, _ := read(s.ctx, s.dir)
		time.Sleep(time.Hour)
		released := fmt.Sprintf(`{"format":1,"lineage":%q,"epoch":1,"host":"db1","seen_at":%q,"live":true,`+
			`"keep":{"keep-monthly":"12"},"prunes":true,"time_zone":"Europe/Berlin"}`, r.Lineage,
			time.Now().UTC().Format(time.RFC3339))
		require.NoError(t, os.WriteFile(s.dir.Path(fileName), []byte(released), 0o600))
		found := s.ask()
		require.Equal(t, s.policy, Policy{found.Keep, found.Prunes, found.TimeZone})
		require.WithinDuration(t, time.Now(), found.LastWritten, time.Second)

		s.runLive()
		time.Sleep(time.Hour)
		r, _, _ = read(s.ctx, s.dir)
		require.False(t, r.IsLive, "its init would take an idle master for gone")
		require.EqualValues(t, 2, s.target.writes.Load())
	})
}

func TestARecordIsNeitherForcedOnATargetNorTakenFromASuccessor(t *testing.T) {
	inSite(t, func(t *testing.T, s *testSite) {
		stop := s.runLive()
		r, _, _ := read(s.ctx, s.dir)
		require.NoError(t, os.Remove(s.dir.Path(fileName)))
		time.Sleep(2 * compareEvery)
		stop()
		require.NoFileExists(t, s.dir.Path(fileName), "the target may have been emptied, or be unmounted")

		r.Epoch++
		require.NoError(t, os.WriteFile(s.dir.Path(fileName), r.encode(), 0o600))
		s.AfterShipment(s.ctx)
		require.EqualValues(t, 1, s.target.writes.Load())
	})
}
