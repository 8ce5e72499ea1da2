package restoretest

import (
	"context"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/restore/node"
)

// PromoteAnother promotes another standby of the same directory, which then commits and backs up into it.
func (p *Pair) PromoteAnother(name string) *Pair {
	q := p.Node(name, p.Shipped)
	_, err := q.Watch()
	require.NoError(p.T, err)
	_, err = q.Promote()
	require.NoError(p.T, err)
	q.Write(3)
	q.MustBackupInto(p.Shipped)
	return q
}

// Node returns another node of the same database, with the Data.fs <name>/Data.fs and its own source, or target.
func (p *Pair) Node(name string, source backend.Dir) *Pair {
	q := *p
	q.Data, q.Shipped = filepath.Join(Mkdir(p.T, p.Dir, name), "Data.fs"), source
	return &q
}

// Write commits to the node's Data.fs, as its ZEO server does.
func (p *Pair) Write(transactions int) {
	p.Forward(time.Minute)
	g, err := fixtures.Open(p.Data, fixtures.Options{Now: p.Now, NoSync: true})
	require.NoError(p.T, err)
	for range transactions {
		_, err := g.CommitRandom(p.Rng, 3, 300)
		require.NoError(p.T, err)
	}
	require.NoError(p.T, g.Close())
}

// Pack packs the node's Data.fs up to its last transaction, as its ZEO server does.
func (p *Pair) Pack() {
	g, err := fixtures.Open(p.Data, fixtures.Options{Now: p.Now, NoSync: true})
	require.NoError(p.T, err)
	require.NoError(p.T, g.Pack(g.LastTID()))
	require.NoError(p.T, g.Close())
}

// PackMaster packs the master's Data.fs up to its last transaction.
func (p *Pair) PackMaster() { require.NoError(p.T, p.G.Pack(p.G.LastTID())) }

// BackupInto backs the node's Data.fs up into a directory, as the command does: refused on a standby.
func (p *Pair) BackupInto(dir backend.Dir, change ...func(*incremental.BackupOptions)) (incremental.BackupResult,
	error) {
	p.Forward(time.Minute)
	o := incremental.BackupOptions{Data: p.Data, Repository: dir, Now: p.Now}
	for _, c := range change {
		c(&o)
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return node.Backup(context.Background(), o)
}

// MustBackupInto is BackupInto that must succeed.
func (p *Pair) MustBackupInto(dir backend.Dir,
	change ...func(*incremental.BackupOptions)) incremental.BackupResult {
	res, err := p.BackupInto(dir, change...)
	require.NoError(p.T, err)
	p.Remember(p.Data, res)
	return res
}

// Split returns two standbys of one master that were promoted to the same epoch without seeing each other, each with
// its own directory, and a third that follows the first.
func Split(t *testing.T) (one, two, third *Pair) {
	p := NewPair(t)
	p.Step(4)
	p.Step(2)
	dirs := [2]backend.Dir{backend.Dir(filepath.Join(p.Dir, "dir1")),
		backend.Dir(filepath.Join(p.Dir, "dir2"))}
	for _, d := range dirs {
		CopyDir(t, string(p.Shipped), string(d))
	}
	one, two, third = p.Node("one", dirs[0]), p.Node("two", dirs[1]), p.Node("third", dirs[0])
	for _, q := range []*Pair{one, two, third} {
		_, err := q.Watch()
		require.NoError(t, err)
	}
	for _, q := range []*Pair{one, two} {
		res, err := q.Promote()
		require.NoError(t, err)
		require.Equal(t, 2, res.Epoch)
	}
	one.Write(2)
	one.MustBackupInto(dirs[0])
	_, err := third.Watch()
	require.NoError(t, err)
	require.Equal(t, one.StandbyBytes(), third.StandbyBytes())
	require.Equal(t, one.State().Zeros, third.State().Zeros)
	two.Clock = two.Clock.Add(time.Hour)
	return one, two, third
}
