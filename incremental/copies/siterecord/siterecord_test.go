package siterecord

import (
	"context"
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

// metered counts the requests to a target. Its files have no times, because those would not be a bubble's.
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

// ask returns the report, and how long it took on the bubble's clock.
func (s *testSite) ask() (Report, time.Duration) {
	began := time.Now()
	r, err := Ask(s.ctx, struct{ backend.Source }{s.dir}, AskOptions{Watch: true})
	require.NoError(s.t, err)
	return r, time.Since(began)
}

func TestAnIdleLiveMasterIsAliveUntilItStops(t *testing.T) {
	inSite(t, func(t *testing.T, s *testSite) {
		stop := s.runLive()
		time.Sleep(time.Hour - time.Second)
		require.Equal(t, [2]int64{12, 12}, [2]int64{s.target.reads.Load(), s.target.writes.Load()})

		r, _ := s.ask()
		require.Equal(t, Alive, r.Master, r.Reason)
		require.Equal(t, s.policy, Policy{r.Keep, r.Prunes, r.TimeZone})
		require.Equal(t, "db1", r.Host)

		stop()
		r, err := Ask(s.ctx, struct{ backend.Source }{s.dir}, AskOptions{})
		require.NoError(t, err)
		require.Equal(t, Unknown, r.Master, "without watching, a recent sign proves nothing")
		r, waited := s.ask()
		require.Equal(t, Gone, r.Master, r.Reason)
		require.Greater(t, waited, RenewEvery)
		require.LessOrEqual(t, waited, Silence)
		r, waited = s.ask()
		require.Equal(t, Gone, r.Master, r.Reason)
		require.Zero(t, waited)
	})
}

func TestASilentMasterThatMayReturnIsNeverGone(t *testing.T) {
	for name, write := range map[string]func(*testSite){
		"cron":        func(s *testSite) { s.AfterShipment(s.ctx) },
		"release 1.1": func(*testSite) {},
		"a damaged record": func(s *testSite) {
			s.runLive()()
			require.NoError(s.t, os.Truncate(s.dir.Path(fileName), 30))
		},
		"a record of an earlier master": func(s *testSite) {
			s.runLive()()
			r, _, _ := read(s.ctx, s.dir)
			r.Host = "db0"
			require.NoError(s.t, os.WriteFile(s.dir.Path(fileName), r.encode(), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSite(t, func(t *testing.T, s *testSite) {
				write(s)
				time.Sleep(400 * 24 * time.Hour)
				r, waited := s.ask()
				require.Equal(t, Unknown, r.Master, r.Reason)
				require.Zero(t, waited)
			})
		})
	}
}

func TestCronEachMinuteWritesEveryFifthTimeAndIsAlive(t *testing.T) {
	inSite(t, func(t *testing.T, s *testSite) {
		var cron sync.WaitGroup
		cron.Go(func() {
			for range 10 {
				s.AfterShipment(s.ctx)
				time.Sleep(time.Minute)
			}
		})
		synctest.Wait()
		r, _ := s.ask()
		require.Equal(t, Alive, r.Master, r.Reason)
		cron.Wait()
		require.Equal(t, [2]int64{2, 2}, [2]int64{s.target.reads.Load(), s.target.writes.Load()})

		s.AfterShipment(s.ctx)
		s.policy.Keep.Monthly = 24
		s.AfterShipment(s.ctx)
		r, _ = s.ask()
		require.Equal(t, 24, r.Keep.Monthly, "a changed policy does not wait")
	})
}

func TestARecordIsNeitherForcedOnATargetNorTakenFromASuccessor(t *testing.T) {
	inSite(t, func(t *testing.T, s *testSite) {
		stop := s.runLive()
		r, _, _ := read(s.ctx, s.dir)
		require.NoError(t, os.Remove(s.dir.Path(fileName)))
		time.Sleep(Silence)
		stop()
		require.NoFileExists(t, s.dir.Path(fileName), "the target may have been emptied, or be unmounted")

		r.Epoch++
		require.NoError(t, os.WriteFile(s.dir.Path(fileName), r.encode(), 0o600))
		s.AfterShipment(s.ctx)
		require.EqualValues(t, 1, s.target.writes.Load())
	})
}
