package live_test

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
)

// site is a master that backs up live into a repository and a target.
type site struct {
	t        *testing.T
	g        *fixtures.Grower
	rng      *rand.Rand
	o        live.Options
	target   backend.Dir
	nodeName string
	backups  atomic.Int64
	refused  atomic.Bool  // the target was taken over by another master
	brought  atomic.Int64 // blobs of frames on a strict target
	early    atomic.Int64 // those whose frame came first
	stop     context.CancelFunc
	ended    chan error
}

func newSite(t *testing.T) *site {
	dir := t.TempDir()
	s := &site{t: t, rng: rand.New(rand.NewPCG(1, 2)), target: backend.Dir(filepath.Join(dir, "target"))}
	repo := backend.Dir(filepath.Join(dir, "repo"))
	require.NoError(t, errors.Join(os.Mkdir(string(s.target), 0o755), os.Mkdir(string(repo), 0o755)))
	var err error
	s.g, err = fixtures.Create(filepath.Join(dir, "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	t.Cleanup(func() { s.g.Close() })
	s.o = live.Options{Data: s.g.Path(), Repository: repo}
	s.o.Backup = func(ctx context.Context, had history.Boundary) error {
		s.backups.Add(1)
		_, err := incremental.Backup(ctx, incremental.BackupOptions{Data: s.o.Data, Repository: repo, Delivered: had,
			Blobs: s.o.Blobs})
		return err
	}
	s.o.Targets = []live.Target{{Place: s.target, Ship: func(ctx context.Context, known bool) error {
		if s.refused.Load() {
			return fault.New(fault.Refused, "another host was promoted")
		}
		_, err := transport.Ship(ctx, transport.ShipOptions{Repository: repo, Targets: []string{string(s.target)},
			Known: known})
		return err
	}}}
	s.commit(1)
	return s
}

// simulated runs a test on a new site in a bubble of synctest. The pauses of a live backup cost nothing there, and no
// machine is too slow for its timeouts, such as that of the last increment. Data.fs is polled: a goroutine that waits
// for file system events would stop the time.
func simulated(t *testing.T, test func(t *testing.T, s *site)) {
	restoretest.Simulate(t, func(t *testing.T) {
		s := newSite(t)
		s.o.Deaf = true
		test(t, s)
	})
}

// onSite runs a test in simulated time, and without -short also in real time, with file system events.
func onSite(t *testing.T, test func(t *testing.T, s *site)) {
	t.Run("simulated", func(t *testing.T) { simulated(t, test) })
	if !testing.Short() {
		t.Run("real", func(t *testing.T) { test(t, newSite(t)) })
	}
}

func (s *site) commit(n int) {
	for range n {
		_, err := s.g.CommitRandom(s.rng, 3, 400)
		require.NoError(s.t, err)
	}
}

func (s *site) run() {
	ctx, cancel := context.WithCancel(nodename.With(context.Background(), s.nodeName))
	s.stop, s.ended = cancel, make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() { s.ended <- live.Run(ctx, s.o) })
	s.t.Cleanup(func() { cancel(); running.Wait() })
}

func (s *site) end() error {
	s.stop()
	select {
	case err := <-s.ended:
		return err
	case <-time.After(time.Minute):
		s.t.Fatal("it does not end")
		return nil
	}
}

// has returns the bytes of Data.fs that a repository has, in its increments and the journal behind them.
func (s *site) has(d backend.Dir) []byte {
	ctx := context.Background()
	log := repository.ReadLog(d)
	head := log.Sight(ctx, history.Line{}, history.Hint{}).Line().At
	r, ok, err := log.NewestIncrement(ctx, head)
	if err != nil || !ok {
		return nil
	}
	data, err := os.ReadFile(s.g.Path())
	require.NoError(s.t, err)
	if r.Data.Position > int64(len(data)) {
		return nil
	}
	got := data[:r.Data.Position:r.Data.Position] // the backup has its own tests
	b, err := os.ReadFile(d.Path(journal.Name(head.Name)))
	if errors.Is(err, fs.ErrNotExist) {
		return got
	}
	require.NoError(s.t, err)
	var dec journal.Decoder
	for {
		f, n, err := dec.Next(b)
		require.NoError(s.t, err)
		if n == 0 {
			return got
		}
		if b = b[n:]; f != nil {
			got = append(got, f.Raw...)
		}
	}
}

func (s *site) until(d backend.Dir, what string) {
	s.t.Helper()
	want, err := os.ReadFile(s.g.Path())
	require.NoError(s.t, err)
	want = want[:s.g.Size()]
	require.Eventually(s.t, func() bool { return string(s.has(d)) == string(want) }, time.Minute,
		20*time.Millisecond, what)
}

func TestEachCommitIsInTheRepositoryAndOnTheTargetAtOnce(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.run()
		s.until(s.target, "the first increment")
		before := s.backups.Load()
		for range 5 {
			s.commit(2)
			s.until(s.o.Repository, "the repository")
			s.until(s.target, "the target")
		}
		require.Equal(t, before, s.backups.Load(), "no increment was needed")
		for _, d := range []backend.Dir{s.o.Repository, s.target} {
			require.Eventually(t, func() bool {
				behind := history.Name{Epoch: 1, Number: 1}
				return hints.ReadLive(t.Context(), s.o.Repository).LastDelivered(d.String(), behind) == s.g.LastTID()
			}, time.Minute, 10*time.Millisecond, "status knows what was delivered")
		}
		require.NoError(t, s.end())
		for _, d := range []backend.Dir{s.o.Repository, s.target} {
			left, err := os.ReadDir(d.Path(journal.Dir))
			require.NoError(t, err)
			require.Empty(t, left, "the last increment has everything")
		}
		s.until(s.target, "the last increment")
	})
}

func TestAnEndWithoutTimeForALastIncrementIsNoFailure(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		backup, late := s.o.Backup, atomic.Bool{}
		s.o.Backup = func(ctx context.Context, had history.Boundary) error {
			if late.Load() {
				return fault.New(nil, "read Data.fs").Because(context.DeadlineExceeded)
			}
			return backup(ctx, had)
		}
		s.run()
		s.until(s.target, "the first increment")
		late.Store(true)
		require.NoError(t, s.end())
	})
}

func TestTheLastIncrementWaitsForTheLockOfAPrune(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		backup, refusals := s.o.Backup, atomic.Int32{}
		s.o.Backup = func(ctx context.Context, had history.Boundary) error {
			if refusals.Add(-1) >= 0 {
				return fault.New(fault.Busy, "a prune has the lock")
			}
			return backup(ctx, had)
		}
		s.run()
		s.until(s.target, "the first increment")
		refusals.Store(2)
		require.NoError(t, s.end())
		require.Negative(t, refusals.Load(), "no increment was made")
	})
}

func TestATransactionThatIsNotCommittedGoesNowhere(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.run()
		s.until(s.target, "the first increment")
		had := len(s.has(s.target))
		txn := s.g.BeginRandom(s.rng, 3, 400)
		require.NoError(t, txn.Vote())
		require.Never(t, func() bool { return len(s.has(s.target)) > had }, 200*time.Millisecond, 10*time.Millisecond)
		_, err := txn.Finish()
		require.NoError(t, err)
		s.until(s.target, "after the commit")
	})
}

func TestWhatAJournalCannotBringComesWithAnIncrement(t *testing.T) {
	for name, do := range map[string]func(s *site){
		"a pack": func(s *site) {
			s.commit(3)
			require.NoError(s.t, s.g.Pack(s.g.LastTID()))
		},
		"a large transaction": func(s *site) {
			_, err := s.g.Commit("", "", fixtures.Record{OID: 9000, Data: make([]byte, 2<<20)})
			require.NoError(s.t, err)
		},
		"a blob that is not backed up": func(s *site) {
			blob := []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N.")
			_, err := s.g.Commit("", "", fixtures.Record{OID: 9001, Data: blob})
			require.NoError(s.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onSite(t, func(t *testing.T, s *site) {
				s.run()
				s.until(s.target, "the first increment")
				before := s.backups.Load()
				do(s)
				s.until(s.target, name)
				require.Greater(t, s.backups.Load(), before)
				s.commit(1)
				s.until(s.target, "and the next commit")
			})
		})
	}
}

func TestATargetThatIsAwayHoldsBackNobody(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.run()
		s.until(s.target, "the first increment")
		away := string(s.target) + "-away"
		require.NoError(t, os.Rename(string(s.target), away))
		s.commit(2)
		s.until(s.o.Repository, "the repository")
		require.NoError(t, os.Rename(away, string(s.target)))
		s.until(s.target, "the target is back")
	})
}

func TestItEndsWhenAnotherHostWasPromoted(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.o.Every = 50 * time.Millisecond
		s.run()
		s.until(s.target, "the first increment")
		s.refused.Store(true)
		select {
		case err := <-s.ended:
			require.ErrorIs(t, err, fault.Refused)
		case <-time.After(time.Minute):
			t.Fatal("it goes on")
		}
	})
}

// The next increment would find it out, too, after five minutes.
func TestAPromotionEndsItAtTheNextCommit(t *testing.T) {
	for _, where := range []string{"the repository", "the target"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			onSite(t, func(t *testing.T, s *site) {
				s.run()
				s.until(s.target, "the first increment")
				place := map[string]backend.Dir{"the repository": s.o.Repository, "the target": s.target}[where]
				data := filepath.Join(t.TempDir(), "Data.fs")
				_, err := standby.Watch(t.Context(), standby.WatchOptions{Source: place, Data: data, Once: true})
				require.NoError(t, err)
				_, err = standby.Promote(t.Context(), standby.PromoteOptions{Source: place, Data: data})
				require.NoError(t, err)
				for begun := time.Now(); time.Since(begun) < time.Minute; {
					s.commit(1)
					select {
					case err := <-s.ended:
						require.ErrorIs(t, err, fault.Refused)
						return
					case <-time.After(100 * time.Millisecond):
					}
				}
				t.Fatal("it goes on")
			})
		})
	}
}

func TestOnlyOneLiveBackupOfARepository(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.run()
		s.until(s.target, "the first increment")
		_, err := live.Lock(t.Context(), s.o.Repository)
		require.ErrorIs(t, err, fault.Busy)
		require.ErrorIs(t, live.Run(context.Background(), s.o), fault.Busy)
		require.NoError(t, s.end())
		lock, err := live.Lock(t.Context(), s.o.Repository)
		require.NoError(t, err)
		lock.Close()
	})
}

func TestTheNextRunGoesOnFromWhatAKilledOneLeft(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		old := journal.Name(history.Name{Epoch: 1, Number: 0})
		later := journal.Name(history.Name{Epoch: 2, Number: 0}) // of a host that was promoted since
		for _, d := range []backend.Dir{s.o.Repository, s.target} {
			require.NoError(t, os.Mkdir(d.Path(journal.Dir), 0o755))
			require.NoError(t, os.WriteFile(d.Path(old), []byte("a part"), 0o644))
			require.NoError(t, os.WriteFile(d.Path(later), []byte("a part"), 0o644))
		}
		s.run()
		s.until(s.target, "the first increment")
		s.commit(1)
		s.until(s.target, "a commit")
		require.Eventually(t, func() bool { // the commit may have come first
			_, err := os.Lstat(s.target.Path(old))
			return errors.Is(err, fs.ErrNotExist)
		}, time.Minute, 10*time.Millisecond)
		require.FileExists(t, s.target.Path(later))
	})
}

func TestADataFSThatWentBackBehindAJournalIsRefused(t *testing.T) {
	for _, where := range []string{"the repository", "the target"} {
		t.Run(where, func(t *testing.T) {
			s := newSite(t)
			require.NoError(t, s.o.Backup(t.Context(), history.Boundary{}))
			require.NoError(t, s.o.Targets[0].Ship(t.Context(), false))
			old := s.g.Size()
			s.commit(2)
			place := map[string]backend.Dir{"the repository": s.o.Repository, "the target": s.target}[where]
			name, _, ok := restoretest.WriteJournal(t, s.o.Repository, s.g.Path(), "", place)
			require.True(t, ok)
			before, err := os.ReadFile(place.Path(name))
			require.NoError(t, err)
			require.NoError(t, os.Truncate(s.g.Path(), old)) // as in an older copy of the host

			err = live.Run(t.Context(), s.o)
			require.ErrorIs(t, err, fault.Diverged)
			require.ErrorContains(t, err, "was replaced or rolled back")
			after, err := os.ReadFile(place.Path(name))
			require.NoError(t, err)
			require.Equal(t, before, after)
		})
	}
}

func TestAPromotedMasterKeepsWhatOnlyTheOldOneHad(t *testing.T) {
	p := restoretest.Following(t)
	j := p.Journal()
	j.Commit(1)
	_, err := p.Promote()
	require.NoError(t, err)
	p.Grow(2) // the old master goes on for a moment
	name, _, ok := restoretest.WriteJournal(t, p.Repo, p.G.Path(), p.MasterBlobs(), p.Shipped)
	require.True(t, ok)
	lost, err := os.ReadFile(p.Shipped.Path(name))
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		backup := func(ctx context.Context, _ history.Boundary) error {
			_, err := node.Backup(ctx, incremental.BackupOptions{Data: p.Data, Repository: p.Shipped})
			return err
		}
		ended <- live.Run(ctx, live.Options{Data: p.Data, Repository: p.Shipped, Backup: backup})
	}()
	require.Eventually(t, func() bool {
		kept, err := os.ReadFile(p.Shipped.Path(name + ".quarantine"))
		return err == nil && string(kept) == string(lost)
	}, time.Minute, 10*time.Millisecond)
	cancel()
	require.NoError(t, <-ended)
	require.NoFileExists(t, p.Shipped.Path(name))
}

// A second pack may leave everything as it was that the first one kept: then only the journal tells that a standby has
// other bytes.
func TestAPackOfWhatOnlyAJournalHasBroughtNeedsAFull(t *testing.T) {
	commit := func(s *site, oid filestorage.OID, data string) {
		_, err := s.g.Commit("", "", fixtures.Record{OID: oid, Data: []byte(data)})
		require.NoError(s.t, err)
	}
	pack := func(s *site) {
		commit(s, 9000, "removed") // a pack that frees nothing changes nothing
		commit(s, 9000, "kept")
		require.NoError(s.t, s.g.Pack(s.g.LastTID()))
	}
	full := func(s *site) bool {
		log := repository.ReadLog(s.o.Repository)
		head := log.Sight(s.t.Context(), history.Line{}, history.Hint{}).Line().At
		r, ok, err := log.NewestIncrement(s.t.Context(), head)
		return err == nil && ok && r.Kind == history.Full && r.Data.LastTID == s.g.LastTID()
	}
	t.Run("while it runs", func(t *testing.T) {
		onSite(t, func(t *testing.T, s *site) {
			pack(s)
			s.run()
			s.until(s.target, "the first increment")
			commit(s, 9001, "one")
			commit(s, 9001, "two")
			s.until(s.target, "the journal")
			require.False(t, full(s))
			require.NoError(t, os.RemoveAll(s.o.Repository.Path(journal.Dir))) // the target has it
			require.NoError(t, s.g.Pack(s.g.LastTID()))
			require.Eventually(t, func() bool { return full(s) }, time.Minute, 10*time.Millisecond)
		})
	})
	t.Run("after a run that was killed", func(t *testing.T) {
		s := newSite(t)
		pack(s)
		require.NoError(t, s.o.Backup(t.Context(), history.Boundary{}))
		commit(s, 9001, "one")
		commit(s, 9001, "two")
		_, _, ok := restoretest.WriteJournal(t, s.o.Repository, s.g.Path(), "", s.o.Repository)
		require.True(t, ok)
		require.NoError(t, s.g.Pack(s.g.LastTID()))
		require.NoError(t, s.o.Backup(t.Context(), history.Boundary{}))
		require.True(t, full(s))
	})
}
