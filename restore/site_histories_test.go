package restore_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// TestAnyHistoryOfASiteKeepsThePromises walks through random histories of three hosts: commits, packs, backups, live
// backups that are killed while increments are on their way, shipments that are cut, replays, promotions, handovers
// and rejoins that die at any point, lines that are cut, clocks apart, servers that are started where they must not
// be. After each step every host is held to the promises of the design; at the end of a history the site is put in
// order as the runbooks say, and all hosts must have the same Data.fs. So must a second target, which no standby
// follows, and which gets only some of the shipments.
//
// The histories are the same ones each time, unless TEST_SEED says otherwise; make walk makes thousands of new ones.
// With -v it prints the number of histories, of their steps, and of each outcome.
func TestAnyHistoryOfASiteKeepsThePromises(t *testing.T) { walk(t, 20, func(*site) {}) }

// The same for hosts that share only one target. A master has writer.key, and nobody may delete from the bucket.
func TestAnyHistoryOffSiteKeepsThePromises(t *testing.T) {
	for _, c := range []struct {
		name                string
		inBucket, encrypted bool
	}{{"bucket", true, false}, {"encrypted bucket", true, true}, {"encrypted directory", false, true}} {
		t.Run(c.name, func(t *testing.T) {
			if !c.encrypted {
				testkit.Long(t, "the encrypted bucket has the same layer")
			}
			var bucket *s3test.Server
			if c.inBucket {
				bucket = s3test.Start(t)
			}
			walk(t, 5, func(s *site) { s.share(bucket, c.encrypted) })
		})
	}
}

func walk(t *testing.T, cases int, prepare func(*site)) {
	base := ""
	if fi, err := os.Stat("/dev/shm"); err == nil && fi.IsDir() {
		base = "/dev/shm"
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // next to nothing outlives a step
	histories, steps := 0, 0
	outcomes := map[string]int{}
	test := t
	testkit.Check(t, cases, func(t *rapid.T) {
		dir, err := os.MkdirTemp(base, "site")
		require.NoError(t, err)
		defer os.RemoveAll(dir)
		seed := rapid.Uint64().Draw(t, "seed")
		s := newSite(t, dir, seed, "a", "b", "c")
		defer s.close()
		s.test, s.queueSize = test, 3
		prepare(s)
		s.addSecond(seed)
		s.begin()
		histories++
		if s.outcomes = outcomes; seed%2 == 1 {
			s.beginPatches()
		}
		if s.hosts[0].blobs != "" {
			outcomes["a history with blobs"]++
		}
		actions := s.actions()
		if s.shared != nil && s.shared.bucket != nil {
			actions["a line will be cut before an answer"] = func(t *rapid.T) {
				s.cutAfter(s.some(t, "host"), rapid.IntRange(1, 6).Draw(t, "writes"))
			}
		}
		for name, do := range actions {
			actions[name] = func(t *rapid.T) {
				do(t)
				s.maybeShipSecond()
				s.closePlaces()
				steps++
			}
		}
		actions[""] = func(*rapid.T) { s.requireAll() } // rapid calls it first, and after each step
		t.Repeat(actions)
		s.settle()
		s.requirePromises()
		s.requireOneNewest(s.second.dir)
	})
	t.Logf("%d histories, %d steps", histories, steps)
	for _, what := range slices.Sorted(maps.Keys(outcomes)) {
		t.Logf("%6d %s", outcomes[what], what)
	}
}

// requireAll makes the checks that follow each step.
func (s *site) requireAll() {
	s.atRest(func() {
		s.requirePromises()
		for _, h := range s.hosts {
			changed := append(s.repositoryOf(h), h.data, node.StatePath(h.data))
			reread(s, h, "faces", func() bool { s.requireFaces(h); return true }, changed...)
			reread(s, h, "readers", func() bool { s.requireOneNewest(h.repo); return true }, s.repositoryOf(h)...)
		}
	})
}

// beginPatches makes the database large enough for patches, and ships the first one.
func (s *site) beginPatches() {
	a := s.hosts[0]
	tid, err := a.g.CommitRandom(s.rng, 40, 800)
	require.NoError(s.t, err)
	a.acked[tid], s.patches = true, true
	for range 3 {
		s.commit(a)
	}
	s.pack(a)
	res, err := s.backup(a)
	require.NoError(s.t, err)
	require.NotZero(s.t, res.PatchSize)
	_, err = s.ship(a, s.hosts[1], 0)
	require.NoError(s.t, err)
}

// begin makes a master and two standbys that follow it.
func (s *site) begin() {
	a := s.hosts[0]
	s.startZEO(a)
	for range 3 {
		s.commit(a)
	}
	_, err := s.backup(a)
	require.NoError(s.t, err)
	for _, h := range s.hosts[1:] {
		_, err = s.ship(a, h, 0)
		require.NoError(s.t, err)
		_, err = s.watch(h)
		require.NoError(s.t, err)
	}
}

// some draws a host.
func (s *site) some(t *rapid.T, what string) *siteHost {
	return s.hosts[rapid.IntRange(0, len(s.hosts)-1).Draw(t, what)]
}

// two draws a host and another.
func (s *site) two(t *rapid.T) (from, to *siteHost) {
	i := rapid.IntRange(0, len(s.hosts)-1).Draw(t, "from")
	j := rapid.IntRange(1, len(s.hosts)-1).Draw(t, "to")
	return s.hosts[i], s.hosts[(i+j)%len(s.hosts)]
}

var (
	watchPoints = []string{
		"verified",
		"intended",
		"writing",
		"appended",
		"reached",
		"staged",
		"unindexed",
		"swapped",
	}
	promotePoints = []string{"promoting", "closed", "verified", "appended", "entry kept", "begun", "expiring",
		"expired", "promoted"}
	rejoinPoints = []string{"planned", "saved", "listed", "intended", "unindexed", "cut", "rejoined"}
)

// actions are the steps of a history.
func (s *site) actions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"commit": func(t *rapid.T) {
			if h := s.some(t, "host"); s.mayWrite(h) && s.startZEO(h) {
				s.commit(h)
			}
		},
		"server killed while it commits": func(t *rapid.T) {
			if h := s.some(t, "host"); h.g != nil {
				s.vote(h)
			}
		},
		"server stopped": func(t *rapid.T) { s.stopZEO(s.some(t, "host")) },
		"pack": func(t *rapid.T) {
			if h := s.some(t, "host"); h.g != nil {
				s.pack(h)
			}
		},
		"backup and ship everywhere": func(t *rapid.T) { s.cycle(s.some(t, "host"), false) },
		"a cycle":                    func(t *rapid.T) { s.cycle(s.some(t, "host"), true) },
		"another cycle":              func(t *rapid.T) { s.cycle(s.some(t, "host"), true) },
		"a live backup":              s.live,
		"another live backup":        s.live,
		"backup":                     func(t *rapid.T) { s.tryBackup(s.some(t, "host")) },
		"ship":                       func(t *rapid.T) { from, to := s.two(t); s.tryShip(from, to, 0) },
		"ship, and be cut": func(t *rapid.T) {
			from, to := s.two(t)
			s.tryShip(from, to, rapid.Int64Range(1, 4000).Draw(t, "after"))
		},
		"watch": func(t *rapid.T) { s.tryWatch(s.some(t, "host")) },
		"watch dies": func(t *rapid.T) {
			s.watchDies(s.some(t, "host"), rapid.SampledFrom(watchPoints).Draw(t, "point"))
		},
		"promote": func(t *rapid.T) {
			if h := s.some(t, "host"); rapid.IntRange(0, 2).Draw(t, "seldom") == 0 {
				s.tryPromote(h, "")
			}
		},
		"only the second target gets a commit before a promotion": func(t *rapid.T) {
			from, to := s.two(t)
			if !s.mayWrite(from) || !s.startZEO(from) {
				return
			}
			s.commit(from)
			if s.tryBackup(from) == nil && !s.second.isDown {
				_, err := s.ship(from, to, 0, s.second.instead)
				s.told("ship to the second target", err)
			}
			s.tryPromote(to, rapid.SampledFrom([]string{"", "", "appended", "closed"}).Draw(t, "point"))
		},
		"promote dies": func(t *rapid.T) {
			if h := s.some(t, "host"); rapid.IntRange(0, 2).Draw(t, "seldom") == 0 {
				s.tryPromote(h, rapid.SampledFrom(promotePoints).Draw(t, "point"))
			}
		},
		"a master is promoted at a target": func(t *rapid.T) {
			if h, to := s.two(t); s.mayWrite(h) {
				s.tryPromote(h, rapid.SampledFrom(append([]string{""}, promotePoints...)).Draw(t, "point"),
					func(o *standby.PromoteOptions) { o.Source = s.open(s.line(h, to)) })
			}
		},
		"the target of an offer is given up": func(t *rapid.T) {
			if h := s.some(t, "host"); s.mayWrite(h) {
				s.tryPromote(h, rapid.SampledFrom(append([]string{""}, promotePoints...)).Draw(t, "point"),
					func(o *standby.PromoteOptions) { o.Repository = h.repo })
			}
		},
		"rejoin": func(t *rapid.T) { s.tryRejoin(s.some(t, "host"), "") },
		"rejoin dies": func(t *rapid.T) {
			s.tryRejoin(s.some(t, "host"), rapid.SampledFrom(rejoinPoints).Draw(t,
				"point"))
		},
		"hand over": func(t *rapid.T) {
			from, to := s.two(t)
			s.cycle(from, true)
			s.tryHandOver(from, to, handing{accept: true})
		},
		"hand over, and anything happens": func(t *rapid.T) {
			from, to := s.two(t)
			if rapid.Bool().Draw(t, "on a good day") {
				s.cycle(from, true)
			}
			s.tryHandOver(from, to, handing{
				accept: rapid.Bool().Draw(t, "accept"),
				point:  rapid.SampledFrom(append([]string{""}, handingPoints...)).Draw(t, "point"),
				cut:    rapid.SampledFrom([]string{"", "", "shipped", "answer"}).Draw(t, "cut"),
			})
		},
		"an offer is withdrawn": func(t *rapid.T) {
			from, to := s.two(t)
			s.tryCancel(from, to)
		},
		"a server is started on a standby": func(t *rapid.T) {
			h := s.some(t, "host")
			st := s.state(h)
			if st.Role == node.Standby && st.Applied.Position > 0 && h.g == nil &&
				rapid.IntRange(0, 3).Draw(t, "seldom") == 0 {
				s.mistake(h)
			}
		},
		"a line is cut":    func(t *rapid.T) { s.cut(s.two(t)) },
		"a line is mended": func(t *rapid.T) { s.heal(s.two(t)) },
		"a clock goes wrong": func(t *rapid.T) {
			s.some(t, "host").skew = time.Duration(rapid.IntRange(-5, 5).Draw(t, "hours")) * time.Hour
		},
	}
}

// cycle is what cron and the daemons do on a good day.
func (s *site) cycle(h *siteHost, watch bool) {
	if !s.mayWrite(h) || !s.startZEO(h) {
		return
	}
	s.commit(h)
	if s.tryBackup(h) != nil {
		return
	}
	for _, other := range s.hosts {
		if other == h {
			continue
		}
		s.tryShip(h, other, 0)
		if watch && s.state(other).Role == node.Standby {
			s.tryWatch(other)
		}
	}
}

// told counts how an action ended.
func (s *site) told(what string, err error) error {
	kind := "done"
	if err != nil {
		kind = fmt.Sprintf("code %d", fault.ExitCode(err))
	}
	s.outcomes[what+": "+kind]++
	return err
}

func (s *site) tryBackup(h *siteHost) error {
	st := s.state(h)
	if _, err := os.Stat(h.data); err != nil {
		return err
	}
	own, log := max(st.Epoch(), 1), s.newest(h)
	over := log.Head.Epoch > own || log.Head.Epoch == own && (log.Kind.Closes() || log.Kind == history.Offered)
	if st.Role == node.Standby || over {
		s.requireRefused(h, func() error { _, err := s.backup(h); return err })
		return s.told("backup", fault.Refused)
	}
	_, err := s.backup(h)
	alone := true // no other host was promoted to this epoch
	for _, other := range s.hosts {
		alone = alone && (other == h || s.state(other).Epoch() < own && s.newest(other).Head.Epoch < own)
	}
	if alone && st.Role == node.Promoted {
		require.NoError(s.t, err, "the only master of epoch %d cannot be backed up", own)
	}
	return s.told("backup", err)
}

func (s *site) tryShip(from, to *siteHost, after int64) {
	_, err := s.ship(from, to, after)
	s.told("ship", err)
}

func (s *site) tryWatch(h *siteHost) error {
	st := s.state(h)
	if st.Role == node.Promoted || h.g != nil {
		s.requireRefused(h, func() error { _, err := s.watch(h); return err })
		return s.told("watch", fault.Refused)
	}
	if h.own != nil && s.newest(s.followed(h)).Head.Epoch <= 1 { // a first master that knows of no other
		before := restoretest.Tree(s.t, filepath.Dir(h.data))
		_, err := s.watch(h)
		require.Error(s.t, err)
		require.Equal(s.t, before, restoretest.Tree(s.t, filepath.Dir(h.data)))
		return s.told("watch on the master", err)
	}
	defer s.excuse(h)()
	_, err := s.watch(h)
	if h.touched {
		require.Error(s.t, err, "what a server wrote on the standby %s was not noticed", h.name)
		if !s.cutOff(h) {
			require.Contains(s.t, []int{3, 5}, fault.ExitCode(err), "%v", err)
		}
	}
	return s.told("watch", err)
}

// excuse forgets that a server was started on a host if its promotion has only the last step left: it is the master.
// end remembers it again if the host could not take that step, for example because its line is cut.
func (s *site) excuse(h *siteHost) (end func()) {
	wasTouched := h.touched
	if p := s.state(h).Promoting; p != nil && p.Entry != nil {
		at := s.followed(h)
		zero, err := repository.ReadLog(at.repo).Read(context.Background(), p.Entry.Name)
		h.touched = h.touched && (err != nil || zero.Ref() != p.Entry.Ref() || s.newest(at).Head.Epoch > zero.Epoch)
	}
	return func() {
		if s.state(h).Role == node.Standby {
			h.touched = wasTouched
		}
	}
}

// watchDies is a watch that dies at a point.
func (s *site) watchDies(h *siteHost, point string) {
	if h.own != nil {
		return
	}
	defer s.excuse(h)()
	died := dies(point, 1, func(ctx context.Context) {
		var err error
		calmly(func() { _, err = standby.Watch(ctx, s.watchOptions(h)) })
		s.told("watch", err)
	})
	if died {
		s.outcomes["watch: died "+point]++
	}
	s.follows(h)
}

func (s *site) tryPromote(h *siteHost, point string, change ...func(*standby.PromoteOptions)) {
	st := s.state(h)
	if _, err := os.Stat(h.data); err != nil {
		return
	}
	defer s.excuse(h)()
	var res standby.PromoteResult
	var err error
	change = append(change, func(o *standby.PromoteOptions) { o.Wait = time.Millisecond }, s.second.consult)
	died := dies(point, 1, func(ctx context.Context) { res, err = s.promoteIn(ctx, h, change...) })
	s.follows(h)
	if h.own != nil && h.g == nil { // what was in flight when its server died may be cut off
		s.wrote(h)
	}
	if died {
		s.outcomes["promote: died "+point]++
		return
	}
	s.told("promote", err)
	if err == nil && !res.Already {
		require.Greater(s.t, res.Epoch, st.Epoch())
		require.Equal(s.t, node.Promoted, s.state(h).Role)
		if st.Role == node.Standby && st.Promoting == nil {
			s.requireNothingLeftInSecond(h, st, res)
		}
	}
	if e := s.newest(h); err == nil && e.Head.Epoch == res.Epoch && !s.isWithdrawn(e.Head) {
		require.NotEqual(s.t, history.Offered, e.Kind, "%s may start its server while its offer is open", h.name)
	}
	if h.touched {
		require.Error(s.t, err, "a standby that a server wrote to was promoted")
	}
}

func (s *site) tryRejoin(h *siteHost, point string) error {
	st := s.state(h)
	if _, err := os.Stat(h.data); err != nil && st.Role != node.Standby {
		return err
	}
	if h.g != nil {
		before, _ := os.ReadFile(node.StatePath(h.data))
		_, err := s.rejoin(h)
		if err == nil {
			after, _ := os.ReadFile(node.StatePath(h.data))
			require.Equal(
				s.t,
				string(before),
				string(after),
				"the state of %s was changed while its server runs",
				h.name,
			)
		}
		return s.told("rejoin", err)
	}
	var err error
	died := dies(point, 1, func(ctx context.Context) { _, err = s.rejoinIn(ctx, h) })
	s.follows(h)
	if died {
		h.touched = h.touched && point != "rejoined" // when it had been done
		s.outcomes["rejoin: died "+point]++
		return errCrashed
	}
	if err == nil && !s.state(h).Rejoin.IsPending() {
		h.touched = false
	}
	return s.told("rejoin", err)
}

var errCrashed = errors.New("crashed")
