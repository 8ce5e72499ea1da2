package live_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
	"zodbrepl/transport/live"
	"zodbrepl/transport/segments"
)

// metered is a directory that counts as a bucket, for tests in simulated time.
type metered struct {
	backend.Dir
	reads, lists, puts, removals, warnings atomic.Int64
	denies, hangs                          atomic.Bool // removals
}

func (m *metered) Abilities() backend.Abilities {
	return backend.CanCreateExclusively | backend.StoresObjects
}

func (m *metered) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	m.reads.Add(1)
	return m.Dir.Open(ctx, name)
}

func (m *metered) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	m.lists.Add(1)
	return m.Dir.List(ctx, dir)
}

func (m *metered) Publish(ctx context.Context, name, to string) error {
	m.puts.Add(1)
	return m.Dir.Publish(ctx, name, to)
}

func (m *metered) Remove(ctx context.Context, names ...string) error {
	if m.removals.Add(1); m.hangs.Load() {
		<-ctx.Done()
	}
	if m.denies.Load() {
		return fs.ErrPermission
	}
	return m.Dir.Remove(ctx, names...)
}

// Write counts a line of the log.
func (m *metered) Write(line []byte) (int, error) {
	m.warnings.Add(1)
	return len(line), nil
}

// newKeys returns the options of URLs with writer.key and with recovery.key.
func newKeys(t *testing.T) (writer, recovery string) {
	dir := t.TempDir()
	_, err := encrypted.Generate(dir)
	require.NoError(t, err)
	return "key=" + filepath.Join(dir, encrypted.WriterFile), "key=" + filepath.Join(dir, encrypted.RecoveryFile)
}

func (s *site) open(url string) backend.Place {
	p, err := transport.Open(url, transport.Options{})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { p.Close() })
	return p
}

func (s *site) shipTo(url string) {
	s.o.Targets = []live.Target{{Place: s.open(url), Ship: func(ctx context.Context, known bool) error {
		_, err := transport.Ship(ctx, transport.ShipOptions{Repository: s.o.Repository, Targets: []string{url},
			Known: known, Replaced: s.o.Replaced, Log: s.o.Log})
		return err
	}}}
}

// sealedSite has an encrypted target, and writer.key.
type sealedSite struct {
	*site
	meter    *metered // of the live backup, without its shipments
	recovery string   // the option of the key
	reader   backend.Place
	failing  atomic.Bool // backups
}

func (s *sealedSite) meteredWith(option string) (*metered, backend.Place) {
	key, err := encrypted.ReadKey(strings.TrimPrefix(option, "key="))
	require.NoError(s.t, err)
	m := &metered{Dir: s.target}
	return m, segments.New(encrypted.New(m, key, "metered"), key)
}

func sealed(t *testing.T, test func(*testing.T, *sealedSite)) {
	simulated(t, func(t *testing.T, plain *site) {
		writer, recovery := newKeys(t)
		url := "file://" + plain.target.String() + "?"
		s := &sealedSite{site: plain, recovery: recovery, reader: plain.open(url + recovery)}
		s.shipTo(url + writer)
		s.meter, s.o.Targets[0].Place = s.meteredWith(writer)
		s.o.Log = slog.New(slog.NewTextHandler(io.MultiWriter(s.meter, t.Output()),
			&slog.HandlerOptions{Level: slog.LevelWarn}))
		s.o.Backup = func(ctx context.Context, had history.Boundary) error {
			if s.failing.Load() {
				return errors.New("the disk is full")
			}
			_, err := incremental.Backup(ctx, incremental.BackupOptions{Data: s.o.Data, Repository: s.o.Repository,
				Delivered: had, Replaced: s.o.Replaced})
			return err
		}
		test(t, s)
	})
}

// recoverable returns the last transaction of a recovery, or 0.
func (s *site) recoverable(from backend.Source) filestorage.TID {
	res, err := restore.Recover(s.t.Context(), restore.RecoverOptions{Source: from, DryRun: true})
	if err != nil {
		return 0
	}
	return res.LastTID
}

// after requires that the target has every commit after some simulated time.
func (s *sealedSite) after(d time.Duration) {
	s.t.Helper()
	time.Sleep(d)
	require.Equal(s.t, s.g.LastTID(), s.recoverable(s.reader))
}

func (s *sealedSite) start() { s.run(); s.after(1100 * time.Millisecond) }

// die ends the live backup without a last increment.
func (s *sealedSite) die() {
	s.failing.Store(true)
	require.Error(s.t, s.end())
	s.failing.Store(false)
}

func (s *site) segments() []string {
	found, err := filepath.Glob(s.target.Path("journal/*/????????????"))
	require.NoError(s.t, err)
	return found
}

func (s *site) watch(o standby.WatchOptions) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _, _ = standby.Watch(ctx, o) })
	s.t.Cleanup(func() { cancel(); running.Wait() })
}

func TestATargetGetsASegmentASecondAndNoneWhileIdle(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		s.o.Every = 20 * time.Second
		s.start()
		reads, lists := s.meter.reads.Load(), s.meter.lists.Load()
		s.after(time.Minute)
		require.Zero(t, s.meter.puts.Load())
		require.Equal(t, reads, s.meter.reads.Load())
		s.commit(1)
		s.after(2 * live.DefaultPoll)
		for range 50 {
			s.commit(1)
			time.Sleep(100 * time.Millisecond)
		}
		s.after(time.Second)
		puts := s.meter.puts.Load()
		require.LessOrEqual(t, puts, int64(7))
		s.after(time.Minute)
		require.Equal(t, puts, s.meter.puts.Load(), "nothing leads to a journal without commits")
		require.Empty(t, s.segments())
		s.commit(1)
		s.after(time.Second)
		require.NoError(t, s.end())
		require.Empty(t, s.segments())
		require.Equal(t, lists, s.meter.lists.Load())
		require.Zero(t, s.meter.warnings.Load())
	})
}

func TestSegmentsWaitNeitherForARemovalNorForAShipment(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		ship, slow := s.o.Targets[0].Ship, atomic.Bool{}
		s.o.Targets[0].Ship = func(ctx context.Context, known bool) error {
			if slow.Load() {
				<-ctx.Done()
			}
			return ship(ctx, known)
		}
		s.o.Every = 5 * time.Second
		s.meter.hangs.Store(true)
		s.start()
		for i := range 8 {
			slow.Store(i > 3)
			s.commit(1)
			s.after(2500 * time.Millisecond)
		}
		require.EqualValues(t, 1, s.meter.removals.Load())
	})
}

func TestAWriterThatMayNotDeleteLeavesItsJournalsToPrune(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		s.o.Every = 2 * time.Second
		s.meter.denies.Store(true)
		s.start()
		for range 30 {
			s.commit(1)
			time.Sleep(s.o.Every)
		}
		require.NoError(t, s.end())
		require.EqualValues(t, 1, s.meter.removals.Load())
		s.meter.reads.Store(0)
		s.o.Every = time.Hour
		s.start()
		require.Less(t, s.meter.reads.Load(), int64(30), "a start reads few of them")
		require.Zero(t, s.meter.warnings.Load())
		s.commit(1)
		s.after(time.Second)
		n, err := repository.RemoveReplacedJournals(t.Context(), s.reader)
		require.NoError(t, err)
		require.Equal(t, 30, n)
		s.after(0)
	})
}

func TestAJournalStaysWhileItHasMoreThanTheNextIncrement(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		backup, calls := s.o.Backup, 0
		s.o.Backup = func(ctx context.Context, had history.Boundary) error {
			err := backup(ctx, had)
			if calls++; calls == 2 {
				time.Sleep(4 * time.Second)
			}
			return err
		}
		s.o.Every = 10 * time.Second
		s.start()
		s.commit(1)
		s.after(10 * time.Second)
		s.commit(1)
		s.after(6 * time.Second)
		s.die()
		require.NoError(t, s.reader.Remove(t.Context(), journal.Name(history.Name{Epoch: 1, Number: 2})))
		_, err := repository.RemoveReplacedJournals(t.Context(), s.o.Targets[0])
		require.NoError(t, err)
		s.after(0)
	})
}

func TestWriterKeyDetectsAMasterThatWentBack(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		s.start()
		size := s.g.Size()
		s.commit(2)
		s.after(time.Second)
		s.die()
		kept := s.segments()
		require.NoError(t, errors.Join(s.g.Close(), os.Truncate(s.o.Data, size),
			os.RemoveAll(s.o.Repository.Path(journal.Dir))))
		var err error
		s.g, err = fixtures.Open(s.o.Data, fixtures.Options{NoSync: true})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, live.Run(ctx, s.o), repository.ErrWentBack)

		s.o.Replaced = true
		s.start()
		require.EqualValues(t, 1, s.meter.warnings.Load())
		s.commit(1)
		s.after(3 * time.Second) // with an increment, since the journal's name is taken
		require.NoError(t, s.end())
		s.o.Replaced = false
		s.meter.warnings.Store(0)
		s.start()
		require.Zero(t, s.meter.warnings.Load())
		require.Equal(t, kept, s.segments())
	})
}

func TestWriterKeyShipsAfterALiveBackupHasDied(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		for range 2 {
			s.start()
			s.commit(1)
			s.after(time.Second)
			s.die()
			s.commit(1)
		}
		require.NoError(t, os.Truncate(s.segments()[0], 10))
		s.backUpAndShip()
		s.after(0)
	})
}

func TestARestartWithoutAnIncrementKeepsTheEarlierSegments(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		s.start()
		s.commit(1)
		s.after(time.Second)
		s.die()
		had := s.g.LastTID()
		s.commit(1)
		s.failing.Store(true)
		s.run()
		time.Sleep(20 * time.Second)
		require.Equal(t, had, s.recoverable(s.reader))
		require.EqualValues(t, 2, s.meter.puts.Load(), "one try")
		s.failing.Store(false)
		s.after(time.Minute)
		require.Empty(t, s.segments())
		s.commit(1)
		s.after(time.Second)
	})
}

func TestAnEmptiedTargetGetsItsSegmentsAgain(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		s.start()
		for range 2 { // before the first segment, and after it
			require.NoError(t, errors.Join(os.RemoveAll(string(s.target)), os.Mkdir(string(s.target), 0o755)))
			s.commit(1)
			_, s.reader = s.meteredWith(s.recovery)
			s.after(10 * time.Second)
		}
	})
}

func TestAWatchOfABucketSlowsDownWhileNothingIsCommitted(t *testing.T) {
	sealed(t, func(t *testing.T, s *sealedSite) {
		s.start()
		meter, source := s.meteredWith(s.recovery)
		data := filepath.Join(t.TempDir(), "Data.fs")
		s.watch(standby.WatchOptions{Source: source, Data: data})
		for _, wait := range []time.Duration{time.Second, standby.DefaultInterval, 1500 * time.Millisecond} {
			s.commit(1)
			time.Sleep(wait)
		}
		restoretest.RequireSame(t, restoretest.Read(t, s.o.Data), restoretest.Read(t, data))
		s.die()
		meter.lists.Store(0)
		for _, looks := range []int64{600, 60} {
			meter.reads.Store(0)
			time.Sleep(10 * time.Minute)
			require.InDelta(t, 2*looks, meter.reads.Load(), 25)
		}
		require.Zero(t, meter.lists.Load())
	})
}
