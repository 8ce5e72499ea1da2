package restore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func TestDamageInAnOutputHidesNoCommit(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(6)
	v.Backup()
	want := v.Bytes()
	v.Commit(3)
	all := moments(t, v.Bytes())
	// The transactions from 0 on are in no backup.
	start := func(n int) int { return len(all[len(all)-4+n].raw) }
	const refused, kept, replaced = "refused", "kept", "replaced"
	for _, c := range []struct {
		name    string
		size    int
		headers []int // of these transactions are overwritten
		with    byte
		status  byte // of transaction 0
		want    string
	}{
		{name: "commits between damage and a torn end", size: start(3) - 9, headers: []int{-4}, want: refused},
		{name: "a commit between two damaged ones", size: start(3), headers: []int{0, 2}, want: refused},
		{name: "commits after what looks like a vote", size: start(3), headers: []int{-2}, with: 'c', want: refused},
		{name: "the only new commit is damaged", size: start(1), headers: []int{0}, want: kept},
		{name: "it looks like a vote", size: start(1), headers: []int{0}, with: 'c', want: kept},
		{name: "it is cut short", size: start(1) - 3, want: kept},
		{name: "it was never committed", size: start(1) - 3, status: 'c', want: replaced},
		{name: "damage between backed-up commits", size: start(0), headers: []int{-4, -2}, with: 7, want: replaced},
		{name: "a zeroed and torn end that is backed up", size: start(0) - 9, headers: []int{-1}, want: replaced},
	} {
		t.Run(c.name, func(t *testing.T) {
			old := v.Bytes()[:c.size]
			for _, n := range c.headers {
				copy(old[start(n):], bytes.Repeat([]byte{c.with}, 30))
			}
			if c.status != 0 {
				old[start(0)+16] = c.status
			}
			out, before, err := recoverOver(v, old, func(*restore.RecoverOptions) {})
			if c.want == refused {
				require.ErrorIs(t, err, fault.Diverged)
				requireUnchanged(t, before, filepath.Dir(out))
				return
			}
			require.NoError(t, err)
			restoretest.RequireSame(t, want, restoretest.Read(t, out))
			if c.want == kept {
				restoretest.RequireSame(t, old, restoretest.Read(t, out+".replaced"))
			} else {
				require.NoFileExists(t, out+".replaced")
			}
		})
	}
}

func TestAnOutputThatIsKeptReplacesNoEarlierOne(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	v.Commit(1)
	old := v.Bytes()[:v.G.Size()-3]
	out, _, err := recoverOver(v, old, func(o *restore.RecoverOptions) {
		require.NoError(t, os.WriteFile(o.Output+".replaced", []byte("earlier"), 0o600))
		require.NoError(t, os.Link(o.Output, o.Output+".2.replaced")) // as a crash leaves it
	})
	require.NoError(t, err)
	require.Equal(t, "earlier", string(restoretest.Read(t, out+".replaced")))
	restoretest.RequireSame(t, old, restoretest.Read(t, out+".2.replaced"))
	require.NoFileExists(t, out+".3.replaced")
}

func TestARecoveryThatCrashesKeepsADoubtfulOutputOnce(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	want := v.Bytes()
	v.Commit(1)
	old := v.Bytes()[:v.G.Size()-3]
	for _, point := range []string{"built", "unindexed", "renamed"} {
		out, _, err := recoverOver(v, old, func(o *restore.RecoverOptions) {
			crashing := crashpoint.With(t.Context(), func(at string) {
				if at == point {
					panic("crash")
				}
			})
			require.PanicsWithValue(t, "crash", func() { _, _ = restore.Recover(crashing, *o) })
			restoretest.RequireSame(t, old, restoretest.Read(t, o.Output+".replaced"))
		})
		require.NoError(t, err, point)
		restoretest.RequireSame(t, want, restoretest.Read(t, out))
		restoretest.RequireSame(t, old, restoretest.Read(t, out+".replaced"))
		require.NoFileExists(t, out+".2.replaced", point)
	}
}

func TestARollbackNeedsEveryIncrementOfWhatItDrops(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(3)
	v.Backup(restoretest.Uncompressed)
	back := v.G.LastTID()
	require.NoError(t, v.G.Pack(back))
	v.Backup(restoretest.Uncompressed) // a full backup without a new transaction, which the deltas need
	for range 2 {
		v.Commit(2)
		_, err := v.G.Commit("admin", "without records")
		require.NoError(t, err)
		v.Backup(restoretest.Uncompressed)
	}
	rollBack := func(o *restore.RecoverOptions) { o.At = catalog.MomentAt(back) }
	require.Len(t, v.Increments(), 4)
	for _, inc := range v.Increments()[1:] {
		path := v.Repo.Path(inc.File)
		good := restoretest.Read(t, path)
		restoretest.Overwrite(t, path, int64(len(good)-9), []byte{^good[len(good)-9]})
		out, before, err := recoverOver(v, v.Bytes(), rollBack)
		require.ErrorIs(t, err, fault.Diverged, inc.File)
		require.ErrorContains(t, err, inc.File)
		require.Contains(t, fault.Next(err), "mv ")
		requireUnchanged(t, before, filepath.Dir(out))
		restoretest.Overwrite(t, path, 0, good)
	}
	out, _, err := recoverOver(v, v.Bytes(), rollBack)
	require.NoError(t, err)
	require.NoFileExists(t, out+".replaced")
}
