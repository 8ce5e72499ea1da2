package blobfetch

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/restore/restoretest"
)

// watched is a repository that counts the lists that are opened, and whose reads a test can hold up or fail.
type watched struct {
	backend.Place
	mu     sync.Mutex
	lists  int
	before func(name string) error
}

func (w *watched) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	w.mu.Lock()
	before := w.before
	if strings.HasSuffix(name, ".blobs") {
		w.lists++
	}
	w.mu.Unlock()

	if before != nil {
		if err := before(name); err != nil {
			return nil, err
		}
	}
	return w.Place.Open(ctx, name)
}

const minFree = 1 << 30

// site is a master whose blobs are fetched from its repository.
type site struct {
	*restoretest.Pair
	t       *testing.T
	source  *watched
	scratch string
	log     bytes.Buffer
	damage  []error
}

func newSite(t *testing.T) *site {
	t.Parallel()
	p := restoretest.NewPair(t)
	return &site{Pair: p, t: t, source: &watched{Place: p.Repo}, scratch: t.TempDir()}
}

func (s *site) commit(oid filestorage.OID) blob.ID { return blob.ID{OID: oid, TID: s.CommitBlobs(oid)} }

// backUp commits a blob, and backs it up.
func (s *site) backUp(oid filestorage.OID, change ...func(*incremental.BackupOptions)) blob.ID {
	id := s.commit(oid)
	s.Backup(append(change, s.BackingUpBlobs)...)
	return id
}

// fetcher returns one for the chain with an index. It reads source, and else the others.
func (s *site) fetcher(source backend.Source, chain int, others ...backend.Source) *Fetcher {
	c, err := catalog.Read(s.t.Context(), source, catalog.Options{})
	require.NoError(s.t, err)
	o := Options{Scratch: s.scratch, Log: slog.New(slog.NewTextHandler(&s.log, nil))}
	o.Reserve = func() reserve.Reserve { return reserve.Reserve{MinFree: minFree, Pack: 1 << 40} }
	o.Damaged = func(_ context.Context, err error) { s.damage = append(s.damage, err) }
	o.Others = func(context.Context) iter.Seq2[backend.Source, error] {
		return func(yield func(backend.Source, error) bool) {
			for _, other := range others {
				if !yield(other, nil) {
					return
				}
			}
		}
	}

	f, err := New(s.t.Context(), c, c.Chains[chain], o)
	require.NoError(s.t, err)
	s.t.Cleanup(f.Close)
	return f
}

func (s *site) requireBlob(f *Fetcher, id blob.ID) {
	s.t.Helper()
	content, err := f.Open(s.t.Context(), id.OID, id.TID)
	require.NoError(s.t, err)
	defer content.Close()
	got, err := io.ReadAll(content)
	require.NoError(s.t, err)
	require.Equal(s.t, restoretest.BlobContent(id), got)
}

func (s *site) requireRefused(f *Fetcher, id blob.ID, isMissing bool, says string) {
	s.t.Helper()
	content, err := f.Open(s.t.Context(), id.OID, id.TID)
	require.Nil(s.t, content)
	require.ErrorContains(s.t, err, says)
	if isMissing {
		require.ErrorIs(s.t, err, fs.ErrNotExist)
	} else {
		require.NotErrorIs(s.t, err, fs.ErrNotExist)
	}
}

func (s *site) path(id blob.ID) string { return s.Repo.Path(blob.Store.Path(id.OID, id.TID)) }

// damage replaces a file, which may be a hard link of the master's, by one with another byte.
func damage(t *testing.T, path string) {
	content := restoretest.Read(t, path)
	content[len(content)/2] ^= 1
	require.NoError(t, os.Remove(path))
	require.NoError(t, os.WriteFile(path, content, 0o440))
}

func (s *site) lists() []string {
	lists, err := filepath.Glob(s.Repo.Path("*.blobs"))
	require.NoError(s.t, err)
	return lists
}

func (s *site) prune() {
	_, err := retention.Prune(s.t.Context(), s.Repo, retention.Options{Keep: retention.Keep{Last: 1}})
	require.NoError(s.t, err)
}

func TestABlobCostsOnlyTheListOfItsIncrementAndThatOnce(t *testing.T) {
	s := newSite(t)
	var ids []blob.ID
	for oid := range filestorage.OID(4) {
		ids = append(ids, s.commit(2*oid+10), s.backUp(2*oid+11))
	}

	f := s.fetcher(s.source, 0)
	require.Zero(t, s.source.lists)
	for i, id := range ids {
		s.requireBlob(f, id)
		require.Equal(t, i/2+1, s.source.lists)
	}
	require.Empty(t, s.log.String())
	require.Empty(t, restoretest.FileNames(t, s.scratch))
}

func TestBlobsAreVerifiedWhereverTheirHashIs(t *testing.T) {
	for name, backUp := range map[string]func(*site){
		"a later delta": func(s *site) { s.Backup(s.BackingUpBlobs) },
		"a later chain": func(s *site) { s.Backup(s.BackingUpBlobs, restoretest.AsFull) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			good := s.commit(1)
			bad := s.commit(2)
			s.Backup()
			before := s.fetcher(s.source, 0)
			s.requireRefused(before, good, true, "no backup with --blobs has copied it")

			backUp(s)
			damage(t, s.path(bad))
			for _, f := range []*Fetcher{before, s.fetcher(s.source, 0)} {
				s.requireBlob(f, good)
				s.requireRefused(f, bad, false, "is damaged")
			}
			require.Empty(t, s.log.String())
		})
	}
}

func TestTheBlobsOfAJournalAreVerified(t *testing.T) {
	s := newSite(t)
	s.backUp(1)
	s.Ship()
	before := s.fetcher(s.Shipped, 0)
	good := s.commit(2)
	bad := s.commit(3)
	_, _, ok := restoretest.WriteJournal(t, s.Repo, s.G.Path(), s.MasterBlobs(), s.Shipped)
	require.True(t, ok)
	damage(t, s.Shipped.Path(blob.Store.Path(bad.OID, bad.TID)))

	for _, f := range []*Fetcher{before, s.fetcher(s.Shipped, 0)} {
		s.requireBlob(f, good)
		s.requireRefused(f, bad, false, "is damaged")
	}
	require.Empty(t, s.log.String())
}

func TestDamageIsReportedOnceAndAnotherCopyHelps(t *testing.T) {
	for name, c := range map[string]struct {
		harm      func(*site, blob.ID)
		isMissing bool
		says      string
	}{
		"a damaged blob": {func(s *site, id blob.ID) { damage(s.t, s.path(id)) }, false, "is damaged"},
		"a lost blob":    {func(s *site, id blob.ID) { os.Remove(s.path(id)) }, true, "although it was backed up"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			id := s.backUp(1)
			other := backend.Dir(filepath.Join(s.Dir, "other"))
			restoretest.CopyDir(t, string(s.Repo), string(other))
			c.harm(s, id)

			alone := s.fetcher(s.source, 0)
			s.requireRefused(alone, id, c.isMissing, c.says)
			s.requireRefused(alone, id, c.isMissing, c.says)
			require.Len(t, s.damage, 1)

			down := &watched{Place: other, before: func(string) error { return fault.Unreachable }}
			s.requireRefused(s.fetcher(s.source, 0, down), id, false, "another copy cannot give it")
			s.requireBlob(s.fetcher(s.source, 0, down, other), id)
			require.Contains(t, s.log.String(), "using another copy")
		})
	}
}

func TestADamagedList(t *testing.T) {
	s := newSite(t)
	good := s.commit(1)
	bad := s.backUp(2)
	other := backend.Dir(filepath.Join(s.Dir, "other"))
	restoretest.CopyDir(t, string(s.Repo), string(other))
	damage(t, s.lists()[0])
	damage(t, s.path(bad))

	s.requireBlob(s.fetcher(s.source, 0, other), bad)
	require.NotContains(t, s.log.String(), "not verified", "another copy has the list")

	down := &watched{Place: other, before: func(string) error { return fault.Unreachable }}
	s.requireRefused(s.fetcher(s.source, 0, down), bad, false, "cannot be verified")

	alone := s.fetcher(s.source, 0)
	before := s.source.lists
	s.requireRefused(alone, good, false, "cannot be verified")
	s.requireRefused(alone, bad, false, "cannot be verified")
	require.Equal(t, before+1, s.source.lists)

	damaged := restoretest.Read(t, s.lists()[0])
	require.NoError(t, os.RemoveAll(string(s.Repo)))
	restoretest.CopyDir(t, string(other), string(s.Repo))
	for _, list := range alone.table.lists {
		list.damagedUntil = list.damagedUntil.Add(-damageLasts - time.Second)
	}
	s.requireBlob(alone, good) // after the repair
	require.NotContains(t, s.log.String(), "not verified")

	s.backUp(3, restoretest.AsFull)
	restoretest.Change(t, s.lists()[0], func([]byte) []byte { return damaged })
	damage(t, s.path(bad))
	s.requireBlob(s.fetcher(s.source, 0), good) // by the list of the later chain
	s.requireRefused(s.fetcher(s.source, 0), bad, false, "does not have the SHA-256")
}

func TestALargeBlobLeavesTheSiteItsFreeSpace(t *testing.T) {
	s := newSite(t)
	id := s.commit(1)
	path := filepath.Join(s.MasterBlobs(), filestorage.Bushy.Path(id.OID, id.TID))
	restoretest.Change(t, path, func([]byte) []byte { return make([]byte, 3*checkEvery) })
	s.Backup(s.BackingUpBlobs)
	other := &watched{Place: backend.Dir(filepath.Join(s.Dir, "other")), before: func(string) error {
		t.Error("another copy was asked")
		return fault.Unreachable
	}}
	f := s.fetcher(s.source, 0, other)

	var free atomic.Int64 // falls with each check
	defer diskspace.Simulate(func() (_, _ int64) { return 1 << 40, free.Add(-minFree / 4) }, s.scratch)()
	free.Store(minFree + minFree/2)
	s.requireRefused(f, id, false, "reserved for the site")

	free.Store(2 * minFree)
	content, err := f.Open(t.Context(), id.OID, id.TID)
	require.NoError(t, err)
	content.Close()
}

func TestAnOutageIsNoMissingBlobAndEnds(t *testing.T) {
	for name, outage := range map[string]func(*site) (end func()){
		"of the blobs": func(s *site) func() {
			s.source.before = func(string) error { return fault.Unreachable }
			return func() { s.source.before = nil }
		},
		"of the lists": func(s *site) func() {
			s.source.before = func(name string) error {
				if strings.HasSuffix(name, ".blobs") {
					return fault.Unreachable
				}
				return nil
			}
			return func() { s.source.before = nil }
		},
		"of a mount": func(s *site) func() {
			require.NoError(s.t, os.Rename(string(s.Repo), string(s.Repo)+".away"))
			restoretest.Mkdir(s.t, string(s.Repo))
			return func() {
				require.NoError(s.t, os.Remove(string(s.Repo)))
				require.NoError(s.t, os.Rename(string(s.Repo)+".away", string(s.Repo)))
			}
		},
		"of the scratch directory": func(s *site) func() {
			require.NoError(s.t, os.Remove(s.scratch))
			return func() { restoretest.Mkdir(s.t, s.scratch) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			first := s.backUp(1)
			second := s.backUp(2)
			f := s.fetcher(s.source, 0)
			s.requireBlob(f, first)

			end := outage(s)
			s.requireRefused(f, second, false, "")
			if name != "of the lists" {
				s.requireRefused(f, first, false, "")
			}
			end()

			s.requireBlob(f, second)
			require.Empty(t, s.damage)
			require.Empty(t, s.log.String())
		})
	}
}

func TestASlowListHoldsUpOnlyItsBlobs(t *testing.T) {
	s := newSite(t)
	slow := s.backUp(1)
	fast := s.backUp(2)
	f := s.fetcher(s.source, 0)
	slowList := filepath.Base(s.lists()[0])
	asked := make(chan struct{})
	release := make(chan struct{})
	s.source.before = func(name string) error {
		if name == slowList {
			close(asked)
			<-release
		}
		return nil
	}

	var readers sync.WaitGroup
	readers.Go(func() { s.requireBlob(f, slow) })
	readers.Go(func() { s.requireBlob(f, slow) })
	<-asked
	s.requireBlob(f, fast)
	close(release)
	readers.Wait()
	require.Equal(t, 2, s.source.lists)
}

// twoChains returns blobs of the first chain: one that a pack removes, and two that the second chain has too.
func (s *site) twoChains() (old, kept, damaged blob.ID) {
	old = s.backUp(1)
	damaged = s.commit(2)
	kept = s.backUp(1)
	s.PackMaster()
	s.backUp(3, restoretest.AsFull)
	return old, kept, damaged
}

func TestPruneKeepsTheChainUntilTheFetcherIsClosed(t *testing.T) {
	s := newSite(t)
	old, _, _ := s.twoChains()
	f := s.fetcher(s.source, 0)
	s.prune()
	s.requireBlob(f, old)

	f.Close()
	s.prune()
	require.NoFileExists(t, s.path(old))
}

// readOnly is a repository for credentials that cannot write a lease.
type readOnly struct{ backend.Source }

func TestAfterAPruneTheBlobsOfLaterChainsStay(t *testing.T) {
	for name, readsBefore := range map[string]bool{"the lists were read": true, "no list was read": false} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			old, kept, damaged := s.twoChains()
			f := s.fetcher(readOnly{s.source}, 0)
			if readsBefore {
				s.requireBlob(f, old)
				s.requireBlob(f, kept)
			}
			s.prune()

			s.requireBlob(f, kept)
			s.requireRefused(f, old, true, "prune or repozo -k removed the chain")
			require.Empty(t, s.damage)
			require.Empty(t, s.log.String())

			damage(t, s.path(damaged))
			s.requireRefused(f, damaged, false, "is damaged")
			require.NoError(t, os.Remove(s.path(damaged)))
			s.requireRefused(f, damaged, true, "although it was backed up")
		})
	}
}

func TestTheLinesOfAListTakeNoMemory(t *testing.T) {
	const count = 200_000
	file, err := os.Create(filepath.Join(t.TempDir(), "table"))
	require.NoError(t, err)
	defer file.Close()
	lineOf := func(i int) blob.Blob {
		return blob.Blob{ID: blob.ID{OID: filestorage.OID(2 * i), TID: 7}, State: states[i%len(states)],
			Size: int64(i), SHA256: [32]byte{0: byte(i), 31: byte(i >> 8)}}
	}
	list := func(yield func(blob.Blob, error) bool) {
		for i := 0; i < count && yield(lineOf(i), nil); i++ {
		}
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	lines, err := newTable(file, "").once(t.Context(), repository.Increment{Stamp: "s"},
		func(write listWriter) error { return write(list) })
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(count))

	for _, i := range []int{0, 1, 2, 3, count / 2, count - 1} {
		got, found, err := lines.find(lineOf(i).ID)
		require.NoError(t, err)
		require.True(t, found)
		require.Equal(t, lineOf(i), got)

		_, found, err = lines.find(blob.ID{OID: got.OID + 1, TID: 7})
		require.NoError(t, err)
		require.False(t, found)
	}
}
