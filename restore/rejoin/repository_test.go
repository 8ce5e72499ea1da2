package rejoin_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
)

// The master ships two increments after a snapshot of its host is taken, and is replaced.
func TestTheRepositoryOfAFormerMasterIsSetAsideOnlyIfItIsStale(t *testing.T) {
	for name, c := range map[string]struct {
		returns bool // to the snapshot
		backups int  // after the failover
		isStale bool
		refuses bool // the first backup
	}{
		"it has more than the promoted host got":    {backups: 2},
		"it lags":                                   {returns: true},
		"it has another entry before the promotion": {returns: true, backups: 1, isStale: true},
		"it has another entry at the promotion":     {returns: true, backups: 2, isStale: true, refuses: true},
		"it has other entries beyond the promotion": {returns: true, backups: 4, isStale: true, refuses: true},
	} {
		t.Run(name, func(t *testing.T) {
			p, ctx := restoretest.Following(t), t.Context()
			own, snapshot, size := p.Repo, backend.Dir(t.TempDir()), p.G.Size()
			require.NoError(t, os.CopyFS(string(snapshot), os.DirFS(string(own))))
			p.Step(1)
			p.Step(1)
			f := p.FailOver(0)
			f.Continue(1)
			if c.returns {
				own = snapshot
				f.CutFormer(size)
			}
			for range c.backups {
				p.Forward(time.Minute)
				f.CommitFormer(1)
				_, err := node.Backup(ctx, incremental.BackupOptions{Data: f.Former, Repository: own, Now: p.Now})
				require.NoError(t, err)
			}
			headOf := func(repo backend.Dir) history.Ref {
				return repository.ReadLog(repo).Sight(ctx, history.Line{}, history.Hint{}).Hint().Head
			}
			head := headOf(own)
			_, err := f.Rejoin()
			require.NoError(t, err)
			f.Follow()
			st, _, err := node.ReadState(ctx, f.Former)
			require.NoError(t, err)
			refusal := st.FirstBackupRefusal(ctx, own)
			require.Equal(t, c.refuses, refusal != nil, refusal)
			if c.refuses {
				require.Contains(t, fault.Next(refusal), "zodbrepl rejoin")
			}

			o := rejoin.Options{Data: f.Former, Source: p.Shipped, DryRun: true}
			res, err := rejoin.SetAsideStale(ctx, o, own)
			require.NoError(t, err)
			require.Equal(t, c.isStale, res.Stale != "")
			require.Equal(t, head, headOf(own))

			other := o
			other.Data, other.DryRun = p.Data, false
			res, err = rejoin.SetAsideStale(ctx, other, own)
			require.NoError(t, err)
			require.Zero(t, res, "the repository of another host stays")

			o.DryRun = false
			res, err = rejoin.SetAsideStale(ctx, o, own)
			require.NoError(t, err)
			require.NoError(t, st.FirstBackupRefusal(ctx, own))
			if c.isStale {
				require.Zero(t, headOf(own))
				own = backend.Dir(res.SetAside)
			}
			require.Equal(t, head, headOf(own))
		})
	}
}
