//go:build interop

package hosts

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func (n *node) handoverArgs(more ...string) []string {
	return append([]string{"handover", "--data", n.data, "-r", n.repo, "--to", n.other.url()}, more...)
}

func (n *node) promoted() bool {
	n.t.Helper()
	r := run(n.t, "status", "--json", "--offline", "--data", n.data)
	return r.code == 0 && decode(n.t, r.stdout)["role"] == "promoted"
}

// accepting is a pair of which a is the master and b follows, and would take over.
func accepting(t *testing.T) (a, b *node, w *daemon) {
	t.Helper()
	a, b = newPair(t)
	commit(t, a.data, 5)
	a.backup()
	w = b.watch("--accept-handover")
	b.follows()
	return a, b, w
}

// takenOver holds what must be so after a handover: one master, which has everything, and a standby that follows it
// without a full.
func takenOver(t *testing.T, old, master *node, w *daemon, epoch int) (next *daemon) {
	t.Helper()
	require.Zero(t, w.end(t))
	require.True(t, same(t, old.data, master.data), "nothing is lost")
	require.True(t, master.promoted())
	require.EqualValues(t, epoch, master.status()["epoch"])
	require.Equal(t, "standby", old.status()["role"])
	require.Equal(t, 3, old.run(old.backupArgs()...).code)
	before := kept(t, filepath.Dir(old.data), filepath.Dir(master.data))
	require.Contains(t, old.good(old.handoverArgs()...), "handed over", "twice is no matter")
	untouched(t, before, filepath.Dir(old.data), filepath.Dir(master.data))
	fulls := func() int {
		found, err := filepath.Glob(filepath.Join(old.repo, "*.fsz"))
		require.NoError(t, err)
		return len(found)
	}
	made := fulls()
	next = old.watch("--accept-handover")
	commit(t, master.data, 2)
	master.backup()
	old.follows()
	require.Equal(t, made, fulls(), "no full copy")
	return next
}

func TestHandoverBetweenTwoHosts(t *testing.T) {
	t.Parallel()
	a, b, w := accepting(t)
	require.Equal(t, 3, b.run(b.handoverArgs()...).code, "a standby has nothing to hand over")
	lock := lockData(t, a.data)
	require.Equal(t, 3, a.run(a.handoverArgs()...).code, "ZEO runs")
	require.NoError(t, lock.Release())
	for round := range 4 {
		commit(t, a.data, 2) // not backed up: handover does
		a.good(a.handoverArgs()...)
		w = takenOver(t, a, b, w, round+2)
		a, b = b, a
	}
}

// The line goes, and the process of the old master with it, at one moment or another. Whatever that was, the next run
// brings it to its end, and there is one master.
func TestTheLineBreaksDuringAHandover(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		// offered: the offer stands in the master's repository, so no backup may be made any more.
		offered bool
		when    func(t *testing.T, a, b *node)
	}{
		{"while the last increment is on its way", false, func(t *testing.T, a, b *node) {
			until(t, "a part has come", func() bool {
				parts, _ := filepath.Glob(filepath.Join(b.repo, "*.tmp"))
				return len(parts) > 0
			})
		}},
		{"when the offer is there", true, func(t *testing.T, a, b *node) {
			until(t, "the offer", func() bool { // behind begin, full, and the last delta
				return len(entries(t, b.repo)) >= 4
			})
		}},
		{"when the standby has taken over", true, func(t *testing.T, a, b *node) {
			until(t, "promoted", b.promoted)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a, b, w := accepting(t)
			commitLarge(t, a.data, 2<<20)
			h := a.start(append([]string{binary}, a.handoverArgs("--limit-rate", "1M")...)...)
			c.when(t, a, b)
			a.deaf(true)
			h.kill(t)
			if c.offered {
				require.Equal(t, 3, a.run("backup", "-f", a.data, "-r", a.repo).code, "it is under way: no backup")
				require.NotEqual(t, 3, a.run("rejoin", "--dry-run", "--data", a.data, "--from", a.repo).code,
					"no script may let a serve again")
			}
			a.deaf(false)

			// Nobody may be the master twice: it can be taken back only when it was not taken.
			if back := a.run(a.handoverArgs("--cancel")...); back.code == 0 {
				require.False(t, b.promoted())
				commit(t, a.data, 1)
				a.backup()
				b.follows()
				require.False(t, b.promoted(), "the offer is void")
			} else {
				require.Equal(t, 3, back.code, back.stderr)
				until(t, "b is the master", b.promoted)
			}
			a.good(a.handoverArgs()...)
			takenOver(t, a, b, w, 2)
		})
	}
}

// Two standbys are promoted while neither reaches the repository. Nothing is overwritten on either, and a person says
// which of the two counts.
func TestBothArePromoted(t *testing.T) {
	t.Parallel()
	_, b, w := normal(t)
	require.Zero(t, w.stop(t))
	second := filepath.Join(mkdir(t, b.dir, "second"), "Data.fs") // another standby of the same master
	b.good("watch", "--once", "--from", b.repo, "--data", second)
	promoteApart(t, b.repo, b.data, second)

	b.good("backup", "-f", b.data, "-r", b.repo) // which delivers its promotion
	before := kept(t, b.dir)
	for _, args := range [][]string{{"backup", "-f", second, "-r", b.repo},
		{"rejoin", "--data", second, "--from", b.repo}} {
		require.Contains(t, b.code(5, args...), "holds another history")
	}
	require.Equal(t, 1, b.run("diff", b.data, second).code)
	untouched(t, before, b.dir)

	b.good("rejoin", "--yield-promotion", "--data", second, "--from", b.repo)
	b.good("watch", "--once", "--from", b.repo, "--data", second)
	require.True(t, same(t, b.data, second))
}

// A promotion in a repository where another host was promoted just before ends that host's epoch: there is one master.
func TestThePromotionThatTheLogHasLastCounts(t *testing.T) {
	t.Parallel()
	_, b, w := normal(t)
	second := filepath.Join(mkdir(t, b.dir, "second"), "Data.fs")
	b.good("watch", "--once", "--from", b.repo, "--data", second)
	b.good("promote", "--data", b.data)
	require.Zero(t, w.end(t))
	b.good("promote", "--data", second, "--no-drain")
	commit(t, b.data, 2)
	commit(t, second, 3)
	require.Contains(t, b.code(3, "backup", "-f", b.data, "-r", b.repo), "was promoted (epoch 3")
	b.good("backup", "-f", second, "-r", b.repo)
	b.good("rejoin", "--data", b.data, "--from", b.repo)
	b.good("watch", "--once", "--from", b.repo, "--data", b.data)
	require.True(t, same(t, b.data, second))
}
