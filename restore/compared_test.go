package restore_test

import (
	"context"
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// counted counts the bytes that are read of a Data.fs.
type counted struct {
	filestorage.Reader
	n *atomic.Int64
}

func (c counted) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.Reader.ReadAt(p, off)
	c.n.Add(int64(n))
	return n, err
}

// requireComparedOnce backs up a Data.fs that nobody has written since the last increment: the first run reads all of
// it, the next ones little.
func requireComparedOnce(t *testing.T, o incremental.BackupOptions) {
	t.Helper()
	reads := func() int64 {
		var n atomic.Int64
		count := func(r filestorage.Reader) filestorage.Reader { return counted{r, &n} }
		ctx := crashpoint.WithWrapper(context.Background(), count)
		res, err := node.Backup(ctx, o)
		require.NoError(t, err)
		require.Equal(t, "none", res.Action)
		return n.Load()
	}
	require.Greater(t, reads(), int64(2<<20))
	for range 2 {
		require.Less(t, reads(), int64(256<<10))
	}
}

func commitBig(t *testing.T, g *fixtures.Grower) {
	t.Helper()
	_, err := g.Commit("admin", "big", fixtures.Record{OID: 1 << 40, Data: make([]byte, 2<<20)})
	require.NoError(t, err)
}

func TestARecoveredDataFsIsComparedOnce(t *testing.T) {
	p := restoretest.Following(t)
	commitBig(t, p.G)
	p.Backup()
	data := p.G.Path()
	require.NoError(t, p.G.Close())
	require.NoError(t, os.Remove(data))
	_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: p.Repo, Output: data})
	require.NoError(t, err)
	requireComparedOnce(t, incremental.BackupOptions{Data: data, Repository: p.Repo, Now: p.Now})
}

func TestTheDataFsOfAPromotedNodeIsComparedOnce(t *testing.T) {
	p := restoretest.Following(t)
	commitBig(t, p.G)
	p.Backup()
	p.Ship()
	_, err := p.Promote()
	require.NoError(t, err)
	requireComparedOnce(t, incremental.BackupOptions{Data: p.Data, Repository: p.Shipped, Now: p.Now})
}
