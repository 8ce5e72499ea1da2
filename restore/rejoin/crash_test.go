package rejoin_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestARejoinThatIsKilledAnywhereLosesNothingAndCanBeRepeated(t *testing.T) {
	for _, packed := range []bool{false, true} {
		points := []string{"saved", "listed", "intended", "unindexed", "cut", "rejoined"}
		if packed {
			points = []string{"intended", "listed", "unindexed", "cut", "rejoined"}
		}
		for i, point := range points {
			if packed && !restoretest.Sampled(i, 2, 1) {
				continue
			}
			t.Run(fmt.Sprintf("at %s, packed %v", point, packed), func(t *testing.T) {
				f := restoretest.Following(t).FailOver(4)
				f.Continue(3)
				if packed {
					require.NoError(t, f.Next.Pack(f.Next.LastTID()))
					f.Continue(1)
				}
				before := restoretest.Read(t, f.Former)
				index, size := indexOf(t, f.Former)
				require.NoError(t, filestorage.SaveIndex(f.Former+".index", index, size))
				restoretest.Child{
					Do:     "rejoin",
					Data:   f.Former,
					Source: string(f.Shipped),
					Kill:   point,
					Nth:    1,
				}.Killed(
					t,
				)

				st, ok, err := node.ReadState(t.Context(), f.Former)
				require.NoError(t, err)
				begun := i >= indexIn(points, "intended")
				require.Equal(t, begun, ok, "the role is given up only when all is kept")
				if begun {
					require.Equal(t, node.Standby, st.Role)
					require.Equal(t, point != "rejoined", st.Rejoin.IsPending())
					_, err = node.Backup(
						t.Context(),
						incremental.BackupOptions{Data: f.Former, Repository: f.Repo, Now: f.Now},
					)
					if _, serr := os.Stat(f.Former); serr == nil {
						require.ErrorIs(t, err, fault.Refused)
					}
					require.Error(t, err)
				}
				if st.Rejoin.IsPending() {
					status, err := monitor.ReadStatus(
						t.Context(),
						monitor.StatusOptions{Data: f.Former, Source: f.Shipped},
					)
					require.NoError(t, err)
					require.Equal(t, "rejoin-pending", status.Condition.Name)
					require.Contains(t, status.Condition.Next, "zodbrepl rejoin --data "+f.Former)
					files := formerTree(t, f)
					_, err = f.Watch(func(o *standby.WatchOptions) { o.Data = f.Former })
					require.ErrorIs(t, err, fault.Refused)
					require.ErrorContains(t, err, "did not finish")
					_, err = standby.Promote(t.Context(), standby.PromoteOptions{Data: f.Former})
					require.ErrorContains(t, err, "did not finish")
					require.Equal(t, files, formerTree(t, f))
				}
				requireNothingLost(t, f, before)

				res, err := f.Rejoin()
				require.NoError(t, err)
				st, _, err = node.ReadState(t.Context(), f.Former)
				require.NoError(t, err)
				require.NotEmpty(t, st.Rejoin.Saved)
				if point != "rejoined" {
					require.Equal(t, st.Rejoin.Saved, res.Saved)
				}
				require.FileExists(t, st.Rejoin.Saved+diff.ListingExt)
				if packed {
					restoretest.RequireSame(t, before, restoretest.Read(t, st.Rejoin.Saved))
				} else {
					requireKept(t, st.Rejoin.Saved, before, f.Common)
				}
				f.Follow()
				kept, err := filepath.Glob(f.Former + diff.DivergedExt + "*")
				require.NoError(t, err)
				for _, name := range kept {
					require.Contains(
						t,
						[]string{st.Rejoin.Saved, st.Rejoin.Saved + diff.ListingExt, st.Rejoin.Saved + ".index"},
						name,
						"nothing is left over",
					)
				}
			})
		}
	}
}

func indexIn(list []string, s string) int {
	for i, l := range list {
		if l == s {
			return i
		}
	}
	return -1
}

// indexOf builds the index of a Data.fs.
func indexOf(t *testing.T, path string) (*filestorage.Index, int64) {
	t.Helper()
	f, c, err := filestorage.Open(path)
	require.NoError(t, err)
	defer c.Close()
	size, err := f.Size()
	require.NoError(t, err)
	x := &filestorage.Index{}
	err = f.ExtendIndex(t.Context(), x, filestorage.MagicSize, size)
	require.NoError(t, err)
	return x, size
}

// requireNothingLost requires that every byte that the former master had is in Data.fs, in the file that keeps it, or
// common.
func requireNothingLost(t *testing.T, f *restoretest.Failover, before []byte) {
	t.Helper()
	if b, err := os.ReadFile(f.Former); err == nil && string(b) == string(before) {
		return
	}
	kept, err := filepath.Glob(f.Former + diff.DivergedExt + "????????????????")
	require.NoError(t, err)
	require.Len(t, kept, 1)
	if string(restoretest.Read(t, kept[0])) != string(before) {
		requireKept(t, kept[0], before, f.Common)
	}
}

func TestARejoinWithoutSpaceChangesNothing(t *testing.T) {
	f := restoretest.Following(t).FailOver(30)
	f.Continue(3)
	before := restoretest.Read(t, f.Former)
	out, err := restoretest.Child{
		Do:      "rejoin",
		Data:    f.Former,
		Source:  string(f.Shipped),
		MaxFile: 8 << 10,
	}.Command(t).
		CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "saving the bytes after position")
	restoretest.RequireSame(t, before, restoretest.Read(t, f.Former))
	require.NoFileExists(t, node.StatePath(f.Former))
	left, err := filepath.Glob(f.Former + diff.DivergedExt + "*")
	require.NoError(t, err)
	require.Empty(t, left)
	_, err = f.Rejoin()
	require.NoError(t, err)
	f.Follow()
}

func TestARejoinDoesNotCutWhatWasWrittenMeanwhile(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(f *restoretest.Failover)
		kind error
	}{
		{"a server cannot open the file", func(f *restoretest.Failover) {
			_, err := filestorage.AcquireLock(f.Former)
			require.ErrorAs(f.T, err, new(*filestorage.LockedError))
		}, nil},
		{"another file gets its name", func(f *restoretest.Failover) {
			b, err := os.ReadFile(f.Former)
			require.NoError(f.T, err)
			require.NoError(f.T, os.WriteFile(f.Former+".new", b, 0o644))
			require.NoError(f.T, os.Rename(f.Former+".new", f.Former))
		}, nil},
		{"the node is promoted", func(f *restoretest.Failover) {
			b, err := os.ReadFile(node.StatePath(f.Data))
			require.NoError(f.T, err)
			require.NoError(f.T, os.WriteFile(node.StatePath(f.Former), b, 0o644))
		}, fault.Busy},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := restoretest.Following(t).FailOver(2)
			f.Continue(2)
			before := restoretest.Read(t, f.Former)
			_, err := f.RejoinIn(crashpoint.With(t.Context(), func(point string) {
				if point == "planned" {
					c.do(f)
				}
			}))
			if c.kind != nil {
				require.ErrorIs(t, err, c.kind)
				restoretest.RequireSame(t, before, restoretest.Read(t, f.Former))
				return
			}
			require.NoError(t, err)
			requireNothingLost(t, f, before)
		})
	}
}

func TestWhatAKilledRejoinLeftUnfinishedIsWrittenAnew(t *testing.T) {
	f := restoretest.Following(t).FailOver(2)
	f.Continue(2)
	before := restoretest.Read(t, f.Former)
	plan, err := f.Rejoin(dry)
	require.NoError(t, err)
	for _, name := range []string{plan.Saved, plan.Saved + diff.ListingExt} {
		require.NoError(t, os.WriteFile(name+".tmp", []byte("half"), 0o600))
	}
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, plan.Saved, res.Saved)
	requireKept(t, res.Saved, before, f.Common)
	require.NoFileExists(t, plan.Saved+".tmp")
	require.NoFileExists(t, plan.Saved+diff.ListingExt+".tmp")
}
