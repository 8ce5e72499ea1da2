package standby_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// Two standbys promoted in a partition reach the same epoch. What one of them writes is never taken for the other's:
// not a delta, not a full that has every transaction which the standby has, and not what a later promotion adds.
func TestAStandbyOfOnePromotedNodeRefusesTheOthersIncrements(t *testing.T) {
	for name, write := range map[string]func(two *restoretest.Pair){
		"deltas":        func(two *restoretest.Pair) { two.MustBackupInto(two.Shipped); two.Write(1) },
		"a full":        func(two *restoretest.Pair) { two.MustBackupInto(two.Shipped, restoretest.AsFull) },
		"a packed full": func(two *restoretest.Pair) { two.Pack() },
		"a later epoch": func(two *restoretest.Pair) {
			two.MustBackupInto(two.Shipped)
			two.PromoteAnother("later")
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, two, third := restoretest.Split(t)
			two.Write(2)
			write(two)
			if name != "a later epoch" {
				two.MustBackupInto(two.Shipped)
			}
			third.Shipped = two.Shipped
			before, source := third.StandbyBytes(),
				restoretest.WithoutStatuses(restoretest.Tree(t, string(two.Shipped)))
			for _, do := range []func() error{
				func() error { _, err := third.Watch(); return err },
				func() error { _, err := third.Promote(); return err },
				func() error {
					_, err := third.Promote(func(o *standby.PromoteOptions) { o.NoDrain = true })
					return err
				},
			} {
				err := do()
				require.ErrorIs(t, err, fault.Diverged)
				require.ErrorContains(t, err, "another history")
				require.NotEmpty(t, fault.Next(err))
				restoretest.RequireSame(t, before, third.StandbyBytes())
				require.Equal(t, node.ConditionDiverged, third.State().Condition.Name)
				require.Equal(t, source, restoretest.WithoutStatuses(restoretest.Tree(t, string(two.Shipped))))
			}
		})
	}
}

func TestAStandbyWithMoreThanThePromotedNodeIsToldSo(t *testing.T) {
	p := restoretest.Following(t)
	ahead, behind := p.Node("ahead", p.Shipped), p.Node("behind", p.Shipped)
	_, err := behind.Watch()
	require.NoError(t, err)
	p.Step(1)
	_, err = ahead.Watch()
	require.NoError(t, err)

	_, err = p.Promote(func(o *standby.PromoteOptions) { o.NoDrain = true })
	require.NoError(t, err)
	p.Write(1)
	require.Equal(t, "delta", p.MustBackupInto(p.Shipped).Action)
	before := ahead.StandbyBytes()
	_, err = ahead.Watch()
	require.ErrorIs(t, err, fault.Diverged)
	require.ErrorContains(t, err, "has transactions of the former master")
	require.Contains(t, fault.Next(err), "zodbrepl rejoin")
	restoretest.RequireSame(t, before, ahead.StandbyBytes())
	_, err = behind.Watch()
	require.NoError(t, err)
	behind.RequireCurrent()
}

// A cascade: the master's increments come to X, which feeds the first standby, and are shipped on from X to Y, which
// feeds the second and the third. One of them is promoted and backed up into the place that it reads; the others
// follow it without a full copy, wherever they stand in the cascade.
func TestInACascadeTheOthersFollowThePromotedOneWithoutAFull(t *testing.T) {
	for promoted := range 3 {
		t.Run([]string{"the first", "the second", "the third"}[promoted], func(t *testing.T) {
			p := restoretest.NewPair(t)
			x := p.Shipped
			y := backend.Dir(restoretest.Mkdir(t, p.Dir, "y"))
			nodes := []*restoretest.Pair{p.Node("first", x), p.Node("second", y), p.Node("third", y)}
			for range 3 {
				p.Step(2)
				require.NoError(t, restoretest.Carry(x, y))
				for _, n := range nodes {
					_, err := n.Watch()
					require.NoError(t, err)
				}
			}
			inodes := make([]os.FileInfo, len(nodes))
			for i, n := range nodes {
				fi, err := os.Stat(n.Data)
				require.NoError(t, err)
				inodes[i] = fi
			}
			head := nodes[promoted]
			_, err := head.Promote()
			require.NoError(t, err)
			for range 2 {
				head.Write(2)
				require.Equal(t, "delta", head.MustBackupInto(head.Shipped).Action)
				other := map[backend.Dir]backend.Dir{x: y, y: x}[head.Shipped]
				require.NoError(t, restoretest.Carry(head.Shipped, other))
				for i, n := range nodes {
					if n == head {
						continue
					}
					res, err := n.Watch()
					require.NoError(t, err)
					require.Equal(t, 1, res.Increments)
					restoretest.RequireSame(t, head.StandbyBytes(), n.StandbyBytes())
					fi, err := os.Stat(n.Data)
					require.NoError(t, err)
					require.True(t, os.SameFile(inodes[i], fi), "a whole copy was made")
				}
			}
		})
	}
}
