package restore_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

// site is some hosts for one database, as its operator has them: each has a Data.fs and a repository, its own
// increments or those that are shipped to it. A line leads from every host to the repository of every other.
type site struct {
	t       require.TestingT
	test    *testing.T // of the live backups
	dir     string
	rng     *rand.Rand
	clock   time.Time
	hosts   []*siteHost
	shared  *sharedTarget // nil: the hosts ship to each other
	second  *secondTarget // nil: there is none
	patches bool          // packs are shipped as patches
	// queueSize is the number of empty transactions that end a promotion.
	queueSize int
	// histories has the hash of the bytes before the end of each increment that was ever made.
	histories map[history.Boundary]map[[32]byte]bool
	outcomes  map[string]int // how often what ended how
	// listed has the listings that were made since the last change, by path; nil unless atRest runs.
	listed map[string]string
}

// siteHost is a host. Its ZEO server is the Grower, which holds ZODB's lock.
type siteHost struct {
	name string
	data string
	repo backend.Dir
	skew time.Duration // of its clock

	blobs string // the directory; "": it has none

	g    *fixtures.Grower
	lock *filestorage.Lock

	acked map[filestorage.TID]bool // committed by its ZEO server, and not packed away
	// What Data.fs is as long as only the ZEO server here may write to it; nil on a standby.
	own   []byte
	kept  map[string][32]byte // the stored increments that were published here
	epoch int                 // the highest that its state ever had
	// touched: a server was started on the standby's Data.fs, by mistake, and committed to it.
	touched bool

	runs map[hints.Operation]siteRun // the last ones that have succeeded, if that is known

	seen map[string]remembered // by what was read
}

// siteRun is a run that began between two times, and the number of those so far that had something to do.
type siteRun struct {
	after, before time.Time
	news          int64
}

// hadOtherRuns notes that a handover has made runs that the site does not know.
func (h *siteHost) hadOtherRuns() {
	for _, of := range hints.Remembered {
		h.runs[of] = siteRun{news: -1 << 32}
	}
}

// ran notes a run of an operation that has succeeded.
func (h *siteHost) ran(of hints.Operation, after, before time.Time, isNews bool) {
	r := siteRun{after, before, h.runs[of].news}
	if isNews {
		r.news++
	}
	h.runs[of] = r
}

func newSite(t require.TestingT, dir string, seed uint64, names ...string) *site {
	s := &site{
		t:         t,
		dir:       dir,
		rng:       rand.New(rand.NewPCG(seed, 7)),
		clock:     time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC),
		histories: map[history.Boundary]map[[32]byte]bool{},
		outcomes:  map[string]int{},
	}
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lines"), 0o755))
	withBlobs := s.rng.IntN(3) == 0 // they take more than half of the time
	for _, name := range names {
		home := filepath.Join(dir, name)
		h := &siteHost{
			name:  name,
			data:  filepath.Join(home, "Data.fs"),
			repo:  backend.Dir(filepath.Join(home, "repo")),
			acked: map[filestorage.TID]bool{},
			kept:  map[string][32]byte{},
			runs:  map[hints.Operation]siteRun{},
			seen:  map[string]remembered{},
		}
		require.NoError(t, os.MkdirAll(string(h.repo), 0o755))
		if withBlobs {
			h.blobs = filepath.Join(home, "blobs")
			require.NoError(t, filestorage.MakeBlobDir(h.blobs, filestorage.Bushy))
		}
		s.hosts = append(s.hosts, h)
	}
	for _, from := range s.hosts {
		for _, to := range s.hosts {
			if from != to {
				s.heal(from, to)
			}
		}
	}
	return s
}

func (s *site) close() {
	s.closePlaces()
	for _, h := range s.hosts {
		s.stopZEO(h)
	}
}

// line is the path by which a host sees the other's repository.
func (s *site) line(from, to *siteHost) string {
	if s.shared != nil {
		return s.sharedURL(from, encrypted.WriterFile)
	}
	return filepath.Join(s.dir, "lines", from.name+"-"+to.name)
}

func (s *site) heal(from, to *siteHost) {
	if s.shared != nil {
		s.connect(from, true)
	} else if err := os.Symlink(string(to.repo), s.line(from, to)); !errors.Is(err, os.ErrExist) {
		require.NoError(s.t, err)
	}
}

func (s *site) cut(from, to *siteHost) {
	if s.shared != nil {
		s.connect(from, false)
	} else if err := os.Remove(s.line(from, to)); !errors.Is(err, os.ErrNotExist) {
		require.NoError(s.t, err)
	}
}

// now returns the time on a host.
func (s *site) now(h *siteHost) func() time.Time {
	return func() time.Time {
		s.clock = s.clock.Add(time.Second)
		return s.clock.Add(h.skew)
	}
}

// calmly runs f while no process is forked by another test: a child would have our locks for a moment.
func calmly(f func()) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	f()
}

// state returns what a host's state file says; the zero State when there is none.
func (s *site) state(h *siteHost) node.State {
	return reread(s, h, "state", func() node.State {
		st, _, err := node.ReadState(context.Background(), h.data)
		require.NoError(s.t, err)
		return st
	}, node.StatePath(h.data))
}

// mayWrite reports whether a ZEO server belongs on a host: it is the master, as far as its operator knows.
func (s *site) mayWrite(h *siteHost) bool { return s.state(h).Role != node.Standby && h.own != nil }

// startZEO starts the server; false when the lock is held.
func (s *site) startZEO(h *siteHost) bool {
	if h.g != nil {
		return true
	}
	var err error
	calmly(func() { h.lock, err = filestorage.AcquireLock(h.data) })
	require.NoError(s.t, err)
	open := fixtures.Open
	if _, err := os.Stat(h.data); err != nil {
		open = fixtures.Create
	}
	h.g, err = open(h.data, fixtures.Options{NoSync: true, Now: s.now(h)})
	require.NoError(s.t, err)
	s.wrote(h)
	return true
}

// stopZEO ends the server, as SIGKILL does.
func (s *site) stopZEO(h *siteHost) {
	if h.g == nil {
		return
	}
	h.g.Close()
	h.g = nil
	calmly(func() { require.NoError(s.t, h.lock.Release()) })
}

func (s *site) wrote(h *siteHost) {
	b, err := os.ReadFile(h.data)
	require.NoError(s.t, err)
	h.own = b
}

func (s *site) commit(h *siteHost) {
	tid, err := h.g.CommitRandom(s.rng, 2, 200)
	require.NoError(s.t, err)
	h.acked[tid] = true
	if h.blobs != "" && s.rng.IntN(3) == 0 {
		h.acked[restoretest.CommitBlobs(s.t, h.g, h.blobs, fixtures.ByHand+filestorage.OID(s.rng.IntN(3)))] = true
	}
	s.wrote(h)
}

// vote leaves a transaction in flight, which a server that is killed then leaves behind.
func (s *site) vote(h *siteHost) {
	require.NoError(s.t, h.g.BeginRandom(s.rng, 2, 200).Vote())
	s.wrote(h)
	s.stopZEO(h)
}

// pack removes transactions, which then may be missing everywhere.
func (s *site) pack(h *siteHost) {
	before := s.tids(h.data)
	require.NoError(s.t, h.g.Pack(h.g.LastTID()))
	s.wrote(h)
	after := s.tids(h.data)
	for tid := range before {
		for _, other := range s.hosts {
			if !after[tid] {
				delete(other.acked, tid)
			}
		}
	}
}

// mistake starts a server on a standby, commits, and stops it. False when the server does not start.
func (s *site) mistake(h *siteHost) bool {
	var err error
	calmly(func() { h.lock, err = filestorage.AcquireLock(h.data) })
	require.NoError(s.t, err)
	if h.g, err = fixtures.Open(h.data, fixtures.Options{NoSync: true, Now: s.now(h)}); err != nil {
		h.g = nil
		calmly(func() { require.NoError(s.t, h.lock.Release()) })
		return false
	}
	h.touched = true
	s.commit(h)
	s.stopZEO(h)
	h.own = nil
	return true
}

// saved returns the files that keep what only a host had.
func (s *site) saved(h *siteHost) (paths []string) {
	for _, name := range restoretest.FileNames(s.t, filepath.Dir(h.data)) {
		if strings.Contains(name, diff.DivergedExt) && !strings.HasSuffix(name, diff.ListingExt) &&
			!slices.Contains([]string{".tmp", ".index", ".blobs"}, filepath.Ext(name)) {
			paths = append(paths, filepath.Join(filepath.Dir(h.data), name))
		}
	}
	return paths
}

// tids returns the transactions of a Data.fs, or of a part of one.
func (s *site) tids(path string) map[filestorage.TID]bool {
	tids := map[filestorage.TID]bool{}
	f, d, c, err := diff.OpenData(path)
	if errors.Is(err, os.ErrNotExist) {
		return tids
	}
	require.NoError(s.t, err)
	defer c.Close()
	from := int64(filestorage.MagicSize)
	if d != nil {
		from = d.Position
	}
	for txn, err := range f.Transactions(from) {
		if errors.As(err, new(*filestorage.CorruptError)) {
			break // a part of an increment that was being applied
		}
		require.NoError(s.t, err)
		tids[txn.TID] = true
	}
	return tids
}

func (s *site) backup(
	h *siteHost,
	change ...func(*incremental.BackupOptions),
) (res incremental.BackupResult, err error) {
	o := incremental.BackupOptions{Data: h.data, Repository: h.repo, Now: s.now(h),
		Blobs:   incremental.BlobOptions{Directory: h.blobs},
		Patches: func(context.Context) bool { return s.patches }}
	for _, c := range change {
		c(&o)
	}
	after := s.clock.Add(h.skew)
	calmly(func() { res, err = node.Backup(context.Background(), o) })
	if err == nil && res.Damage == nil {
		h.ran(hints.Backups, after, s.clock.Add(h.skew), res.Action != "none")
	}
	if s.remember(h, res); res.PatchSize > 0 {
		s.outcomes["a backup with a patch"]++
	}
	return res, err
}

// remember notes what a standby must have that has applied the increments of a backup.
func (s *site) remember(h *siteHost, res incremental.BackupResult) {
	if res.File == "" {
		return
	}
	s.knows(h.data, res.Boundary.Boundary)
	if res.OldFile != "" {
		log := repository.ReadLog(h.repo)
		r, err := log.Read(context.Background(), res.Entry.Name)
		require.NoError(s.t, err)
		r, err = log.Read(context.Background(), r.Previous.Name)
		require.NoError(s.t, err)
		if r.Data.Source != nil { // else a journal had it, whose ends are known
			s.knows(h.data+".old", r.Data.Boundary)
		}
	}
}

// knows notes that a master's file has these bytes up to the boundary.
func (s *site) knows(path string, end history.Boundary) {
	b, err := os.ReadFile(path)
	require.NoError(s.t, err)
	if s.histories[end] == nil {
		s.histories[end] = map[[32]byte]bool{}
	}
	s.histories[end][sha256.Sum256(b[:end.Position])] = true
}

// ship carries the increments of one host to the other. The line is cut after so many bytes of a file, if not 0.
func (s *site) ship(from, to *siteHost, after int64, change ...func(*transport.ShipOptions)) (
	res []transport.TargetResult, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	o := transport.ShipOptions{Repository: from.repo, Targets: []string{s.line(from, to)}, Patches: s.patches,
		Progress: func(p transport.ShipProgress) {
			if after > 0 && p.Done >= after {
				cancel()
			}
		}}
	for _, c := range change {
		c(&o)
	}
	begun := time.Now()
	calmly(func() { res, err = transport.Ship(ctx, o) })
	if err == nil {
		from.ran(hints.Shipments, begun, time.Now(), len(res[0].Increments) > 0)
	}
	return res, err
}

func (s *site) watchOptions(h *siteHost) standby.WatchOptions {
	source := s.source(h)
	return standby.WatchOptions{Source: source, Data: h.data, Once: true, Now: s.now(h), QueueSize: s.queueSize,
		Blobs: standby.BlobOptions{Directory: h.blobs, Store: transport.LocalDir(source.String())}}
}

func (s *site) watch(h *siteHost, change ...func(*standby.WatchOptions)) (res standby.WatchResult, err error) {
	o, health := s.watchOptions(h), &monitor.Health{}
	o.Observer = health
	for _, c := range change {
		c(&o)
	}
	calmly(func() { res, err = standby.Watch(context.Background(), o) })
	s.follows(h)
	if len(change) == 0 {
		s.requireHealth(h, health, err)
	}
	return res, err
}

// follows notes that a host has become a standby, or a master.
func (s *site) follows(h *siteHost) {
	switch s.state(h).Role {
	case node.Standby:
		h.own = nil
	case node.Promoted:
		if h.own == nil {
			s.wrote(h)
			s.requireEmptyEnd(h)
		}
	}
}

func (s *site) promote(h *siteHost, change ...func(*standby.PromoteOptions)) (res standby.PromoteResult, err error) {
	return s.promoteIn(context.Background(), h, change...)
}

func (s *site) promoteIn(
	ctx context.Context,
	h *siteHost,
	change ...func(*standby.PromoteOptions),
) (res standby.PromoteResult, err error) {
	o := standby.PromoteOptions{Data: h.data, Source: s.source(h), Backups: h.repo, Blobs: h.blobs, Now: s.now(h),
		QueueSize: s.queueSize}
	for _, c := range change {
		c(&o)
	}
	calmly(func() { res, err = standby.Promote(ctx, o) })
	s.follows(h)
	return res, err
}

func (s *site) rejoin(h *siteHost, change ...func(*rejoin.Options)) (res rejoin.Result, err error) {
	return s.rejoinIn(context.Background(), h, change...)
}

func (s *site) rejoinIn(
	ctx context.Context,
	h *siteHost,
	change ...func(*rejoin.Options),
) (res rejoin.Result, err error) {
	o := rejoin.Options{Data: h.data, Source: s.source(h), Now: s.now(h), Blobs: h.blobs}
	for _, c := range change {
		c(&o)
	}
	calmly(func() { res, err = rejoin.Run(ctx, o) })
	s.follows(h)
	return res, err
}

// dies runs f with a context whose hook panics at the nth time that it comes to the point; "" is none. f releases its
// locks with the panic, as the system does for a process that died; nothing else of it runs.
func dies(point string, nth int, f func(ctx context.Context)) (died bool) {
	defer func() {
		if r := recover(); r != nil {
			if r != any(restoretest.ErrCrash) {
				panic(r)
			}
			died = true
		}
	}()
	f(crashpoint.With(context.Background(), func(at string) {
		if at == point {
			if nth--; nth == 0 {
				panic(restoretest.ErrCrash)
			}
		}
	}))
	return false
}
