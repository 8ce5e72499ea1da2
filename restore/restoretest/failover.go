package restoretest

import (
	"context"
	"os"
	"syscall"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

// Failover is a pair whose standby was promoted and continues in the shared directory, while the former master has
// committed transactions that no other host has.
type Failover struct {
	*Pair
	Former string           // the former master's Data.fs
	Next   *fixtures.Grower // the new master's
	// Common is the position up to which both have the same bytes.
	Common int64
}

// FailOver lets the master commit so many transactions more, which are not backed up, ends its server, and promotes
// the standby.
func (p *Pair) FailOver(only int) *Failover {
	p.Grow(only)
	require.NoError(p.T, p.G.Close())
	_, err := p.Promote()
	require.NoError(p.T, err)
	f := &Failover{Pair: p, Former: p.G.Path(), Common: int64(len(p.StandbyBytes()))}
	f.Next, err = fixtures.Open(p.Data, fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(p.T, err)
	if c, ok := p.T.(interface{ Cleanup(func()) }); ok {
		c.Cleanup(func() { f.Next.Close() })
	}
	return f
}

// Continue commits so many transactions on the new master and backs them up into the shared directory.
func (f *Failover) Continue(transactions int, change ...func(*incremental.BackupOptions)) {
	for range transactions {
		_, err := f.Next.CommitRandom(f.Rng, 3, 400)
		require.NoError(f.T, err)
	}
	o := incremental.BackupOptions{Data: f.Data, Repository: f.Shipped, Now: f.Now}
	for _, c := range change {
		c(&o)
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	res, err := node.Backup(context.Background(), o)
	require.NoError(f.T, err)
	f.Remember(f.Data, res)
}

// Rejoin rejoins the former master.
func (f *Failover) Rejoin(change ...func(*rejoin.Options)) (rejoin.Result, error) {
	return f.RejoinIn(context.Background(), change...)
}

// RejoinIn is Rejoin with a context.
func (f *Failover) RejoinIn(ctx context.Context, change ...func(*rejoin.Options)) (rejoin.Result, error) {
	o := rejoin.Options{Data: f.Former, Source: f.Shipped, Now: f.Now}
	for _, c := range change {
		c(&o)
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return rejoin.Run(ctx, o)
}

// Follow polls once with the former master, and requires that it has then the bytes of the new one.
func (f *Failover) Follow() {
	_, err := f.Watch(func(o *standby.WatchOptions) { o.Data = f.Former })
	require.NoError(f.T, err)
	f.requireFollowed()
}

func (f *Failover) requireFollowed() {
	want, ok := f.At[f.Newest().Boundary]
	require.True(f.T, ok)
	got, err := os.ReadFile(f.Former)
	require.NoError(f.T, err)
	RequireSame(f.T, want, got)
	RequireFresh(f.T, f.Former)
	st, _, err := node.ReadState(context.Background(), f.Former)
	require.NoError(f.T, err)
	require.Equal(f.T, node.Standby, st.Role)
	require.Equal(f.T, "current", st.Condition.Name)
	require.Equal(f.T, f.Newest().Boundary, st.Applied.Boundary.Boundary)
	require.False(f.T, st.Rejoin.IsPending())
}

// EndsOf returns the ends of the former master's transactions, in bytes.
func (f *Failover) EndsOf() (ends []int64) {
	file, c, err := filestorage.Open(f.Former)
	require.NoError(f.T, err)
	defer c.Close()
	for t, err := range file.Transactions(filestorage.MagicSize) {
		require.NoError(f.T, err)
		ends = append(ends, t.End())
	}
	return ends
}

// CutFormer truncates the former master's Data.fs.
func (f *Failover) CutFormer(size int64) { require.NoError(f.T, os.Truncate(f.Former, size)) }

// Reopen opens the former master's Data.fs as its ZEO server does. The caller closes it.
func (f *Failover) Reopen() *fixtures.Grower {
	g, err := fixtures.Open(f.Former, fixtures.Options{NoSync: true, Now: f.Now})
	require.NoError(f.T, err)
	return g
}

// CommitFormer commits n transactions on the former master.
func (f *Failover) CommitFormer(n int) {
	g := f.Reopen()
	for range n {
		_, err := g.CommitRandom(f.Rng, 3, 400)
		require.NoError(f.T, err)
	}
	require.NoError(f.T, g.Close())
}
