package restoretest

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// Pair is a master, its repository, a directory that its increments are shipped to, and a standby that follows that
// directory. Failures are those of T.
type Pair struct {
	T       require.TestingT
	Dir     string           // everything is below it
	G       *fixtures.Grower // the master's ZEO server
	Rng     *rand.Rand       // the same in every run
	ticking *sync.Mutex      // protects Clock
	Clock   time.Time
	Repo    backend.Dir // the master's repository
	Shipped backend.Dir // the directory that the standby follows
	Data    string      // the standby's Data.fs
	Codec   string      // of backups; "": the default
	// At has, by the end of each increment, the bytes of a standby that has applied it.
	At   map[history.Boundary][]byte
	made *[]repository.Boundary // of the increments, in their order
}

// NewPair returns a pair with an empty database: nothing is backed up.
func NewPair(t testing.TB) *Pair {
	t.Helper()
	return NewPairIn(t, t.TempDir())
}

// NewPairIn is NewPair in a directory of the caller's, also for tests of rapid.
func NewPairIn(t require.TestingT, dir string) *Pair {
	p := &Pair{T: t, Dir: dir, ticking: &sync.Mutex{}, Rng: rand.New(rand.NewPCG(1, 2)),
		Clock: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC),
		Repo:  backend.Dir(filepath.Join(dir, "repo")), Shipped: backend.Dir(filepath.Join(dir, "shipped")),
		Data: filepath.Join(dir, "standby", "Data.fs"), At: map[history.Boundary][]byte{},
		made: new([]repository.Boundary)}
	for _, d := range []string{"master", "repo", "shipped", "standby"} {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, d), 0o755))
	}
	var err error
	p.G, err = fixtures.Create(filepath.Join(dir, "master", "Data.fs"), fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(t, err)
	if c, ok := t.(interface{ Cleanup(func()) }); ok {
		c.Cleanup(func() { p.G.Close() })
	}
	return p
}

// Following returns a pair whose standby has applied a full and a delta.
func Following(t testing.TB) *Pair {
	t.Helper()
	return FollowingWith(t, "")
}

// FollowingWith is Following with a codec.
func FollowingWith(t testing.TB, codec string) *Pair {
	t.Helper()
	p := NewPair(t)
	p.Codec = codec
	p.Grow(5)
	p.Backup()
	p.Step(3)
	_, err := p.Watch()
	require.NoError(t, err)
	p.RequireCurrent()
	return p
}

// Now returns the time of the pair's clock, which every call moves on by a second. It may be called from several
// goroutines.
func (p *Pair) Now() time.Time { return p.Forward(time.Second) }

// Forward moves the clock on, and returns its time.
func (p *Pair) Forward(by time.Duration) time.Time {
	p.ticking.Lock()
	defer p.ticking.Unlock()
	p.Clock = p.Clock.Add(by)
	return p.Clock
}

// SetClock sets the clock.
func (p *Pair) SetClock(now time.Time) {
	p.ticking.Lock()
	defer p.ticking.Unlock()
	p.Clock = now
}

// Grow lets the master commit so many transactions.
func (p *Pair) Grow(transactions int) {
	for range transactions {
		_, err := p.G.CommitRandom(p.Rng, 3, 400)
		require.NoError(p.T, err)
	}
}

// Backup backs the master up, a minute later. The options may be changed.
func (p *Pair) Backup(change ...func(*incremental.BackupOptions)) incremental.BackupResult {
	p.Forward(time.Minute)
	o := incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo, Codec: p.Codec, Now: p.Now}
	for _, c := range change {
		c(&o)
	}
	// A process that is being forked by another test has our locks for a moment.
	syscall.ForkLock.RLock()
	res, err := incremental.Backup(context.Background(), o)
	syscall.ForkLock.RUnlock()
	require.NoError(p.T, err)
	p.Remember(o.Data, res)
	return res
}

// Remember keeps in At the bytes of data that a backup has covered.
func (p *Pair) Remember(data string, res incremental.BackupResult) {
	if res.Action != "none" {
		b, err := os.ReadFile(data)
		require.NoError(p.T, err)
		p.At[res.Boundary.Boundary] = b[:res.Position]
		*p.made = append(*p.made, res.Boundary)
	}
	if res.OldFile != "" { // a delta of what was committed before a pack
		f, closer, err := filestorage.Open(data + ".old")
		require.NoError(p.T, err)
		defer closer.Close()
		ext, err := f.Committed(context.Background(), filestorage.MagicSize)
		require.NoError(p.T, err)
		end, err := repository.BoundaryOf(f, ext.End, ext.Last)
		require.NoError(p.T, err)
		b, err := os.ReadFile(data + ".old")
		require.NoError(p.T, err)
		p.At[end.Boundary] = b[:ext.End]
	}
}

// Ship brings the directory of the standby up to date, as transport does.
func (p *Pair) Ship() { require.NoError(p.T, Carry(p.Repo, p.Shipped)) }

// Step commits so many transactions, backs up and ships.
func (p *Pair) Step(transactions int, change ...func(*incremental.BackupOptions)) incremental.BackupResult {
	p.Grow(transactions)
	res := p.Backup(change...)
	p.Ship()
	return res
}

// AsFull makes a backup a full.
func AsFull(o *incremental.BackupOptions) { o.Full = true }

// Replaced makes a full also of a Data.fs that was replaced or went back.
func Replaced(o *incremental.BackupOptions) { o.Full, o.Replaced = true, true }

// Uncompressed makes a backup without compression.
func Uncompressed(o *incremental.BackupOptions) { o.Codec = "none" }

// Options returns the options of a watch of one poll.
func (p *Pair) Options() standby.WatchOptions {
	return standby.WatchOptions{Source: p.Shipped, Data: p.Data, Once: true, Now: p.Now}
}

// Watch polls the directory once, with the standby.
func (p *Pair) Watch(change ...func(*standby.WatchOptions)) (standby.WatchResult, error) {
	return p.WatchIn(context.Background(), change...)
}

// WatchIn is Watch with a context.
func (p *Pair) WatchIn(ctx context.Context, change ...func(*standby.WatchOptions)) (standby.WatchResult, error) {
	o := p.Options()
	for _, c := range change {
		c(&o)
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return standby.Watch(ctx, o)
}

// Promote promotes the standby.
func (p *Pair) Promote(change ...func(*standby.PromoteOptions)) (standby.PromoteResult, error) {
	o := standby.PromoteOptions{Data: p.Data, Source: p.Shipped, Now: p.Now, Wait: WaitLimit, BlobLimit: WaitLimit}
	for _, c := range change {
		c(&o)
	}
	if o.Exec == "" { // else it forks itself
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	return standby.Promote(context.Background(), o)
}

// State returns the state of the standby, which must have one.
func (p *Pair) State() node.State {
	st, ok, err := node.ReadState(context.Background(), p.Data)
	require.NoError(p.T, err)
	require.True(p.T, ok, "no state file")
	return st
}

// StandbyBytes returns the standby's Data.fs.
func (p *Pair) StandbyBytes() []byte {
	b, err := os.ReadFile(p.Data)
	require.NoError(p.T, err)
	return b
}

// Newest returns the end of the newest increment that was remembered.
func (p *Pair) Newest() repository.Boundary {
	if len(*p.made) == 0 {
		return repository.Boundary{}
	}
	return (*p.made)[len(*p.made)-1]
}

// Enlarge lets the master commit until its Data.fs has at least so many bytes more.
func (p *Pair) Enlarge(bytes int64) {
	for until := p.G.Size() + bytes; p.G.Size() < until; {
		_, err := p.G.CommitRandom(p.Rng, 10, 10<<10)
		require.NoError(p.T, err)
	}
}
