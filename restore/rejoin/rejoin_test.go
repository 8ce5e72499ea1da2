package rejoin_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestAFormerMasterRejoinsWithDeltas(t *testing.T) {
	f := restoretest.Following(t).FailOver(4)
	f.Continue(3)
	f.Continue(2)
	before := restoretest.Read(t, f.Former)
	files := formerTree(t, f)

	dryRes, err := f.Rejoin(dry)
	require.NoError(t, err)
	require.Equal(t, files, formerTree(t, f), "a dry run changes nothing")

	res, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, rejoin.Deltas, res.Way)
	require.Equal(t, f.Common, res.Common.Position)
	require.EqualValues(t, 4, res.Only.Transactions)
	require.EqualValues(t, int64(len(before))-f.Common, res.Only.Bytes)
	require.Zero(t, res.Only.InFlight)
	require.Len(t, res.Shown, 4)
	require.Equal(t, 2, res.Epoch)
	require.Equal(t, f.Common, res.Applied.Position)
	require.Zero(t, res.Again)

	require.Equal(t, res.Saved, dryRes.Saved)
	require.Equal(t, res.Common, dryRes.Common)
	common, err := repository.BoundaryOf(bytes.NewReader(before), f.Common, res.Common.LastTID)
	require.NoError(t, err)
	common.Entry = res.Applied.Entry
	require.Equal(t, common, res.Common, "all of a boundary is told")
	require.Equal(t, res.Shown, dryRes.Shown)
	require.Equal(t, f.Former+".diverged-"+res.Common.LastTID.String(), res.Saved)
	requireKept(t, res.Saved, before, f.Common)
	listing := string(restoretest.Read(t, res.Listing))
	for _, c := range res.Shown {
		require.Contains(t, listing, c.TID.String())
		require.Contains(t, listing, fmt.Sprintf("%q", c.User))
		require.Contains(t, listing, fmt.Sprintf("%q", c.Description))
		require.NotEmpty(t, c.OIDs)
		for _, oid := range c.OIDs {
			require.Contains(t, listing, oid.String())
		}
	}
	restoretest.RequireSame(t, before[:f.Common], restoretest.Read(t, f.Former))
	f.Follow()

	again, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, rejoin.Nothing, again.Way)
	f.Continue(1)
	f.Follow()
}

func TestRejoinFindsTheLastCommonCommitWhereverItIs(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(f *restoretest.Failover)
		// only is how many transactions are here alone; again says that common ones come again.
		only  int64
		again bool
	}{
		{"nothing diverged", func(f *restoretest.Failover) {}, 0, false},
		{"nothing diverged, and Data.fs ends in the middle of an increment", func(f *restoretest.Failover) {
			f.CutFormer(f.EndsOf()[6])
		}, 0, true},
		{"Data.fs ends before the last increment", func(f *restoretest.Failover) { f.CutFormer(f.EndsOf()[5]) }, 0,
			true},
		{"a transaction in flight", func(f *restoretest.Failover) {
			g := f.Reopen()
			txn := g.BeginRandom(f.Rng, 2, 300)
			require.NoError(f.T, txn.Vote())
			require.NoError(f.T, g.Close())
		}, 0, false},
		{"the first bytes of a header at the end", func(f *restoretest.Failover) {
			restoretest.Change(f.T, f.Former, func(b []byte) []byte { return append(b, b[4:14]...) })
		}, 0, false},
		{"a torn transaction at the end", func(f *restoretest.Failover) {
			restoretest.Change(f.T, f.Former, func(b []byte) []byte { return append(b, b[4:80]...) })
		}, 0, false},
		{"one transaction", func(f *restoretest.Failover) { f.CommitFormer(1) }, 1, false},
		{"a transaction instead of a shipped one", func(f *restoretest.Failover) {
			f.CutFormer(f.EndsOf()[6])
			f.CommitFormer(1)
		}, 1, true},
		{"the whole last increment is another one", func(f *restoretest.Failover) {
			f.CutFormer(f.EndsOf()[4])
			f.CommitFormer(6)
		}, 6, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := restoretest.Following(t).FailOver(0)
			c.do(f)
			f.Continue(2)
			before := restoretest.Read(t, f.Former)
			res, err := f.Rejoin()
			require.NoError(t, err)
			require.Equal(t, rejoin.Deltas, res.Way)
			require.Equal(t, c.only, res.Only.Transactions)
			require.Equal(t, c.again, res.Again > 0)
			proof, err := repository.HashEnd(bytes.NewReader(before), res.Common.Position)
			require.NoError(t, err)
			require.Equal(t, proof, res.Common.EndHash)
			restoretest.RequireSame(t, before[:res.Common.Position], newest(f)[:res.Common.Position])
			if int64(len(before)) > res.Common.Position {
				requireKept(t, res.Saved, before, res.Common.Position)
				require.FileExists(t, res.Listing)
			} else {
				require.Empty(t, res.Saved)
				require.ElementsMatch(
					t,
					[]string{"Data.fs", "Data.fs.lock", "Data.fs.zodbrepl"},
					restoretest.FileNames(t, filepath.Dir(f.Former)),
				)
			}
			f.Follow()
		})
	}
}

func TestWhatTheNewMasterHasOnlyInAJournalIsNotOnlyHere(t *testing.T) {
	for _, live := range []bool{false, true} {
		p := restoretest.Following(t)
		j := p.Journal()
		j.Commit(3)
		_, err := p.Watch()
		require.NoError(t, err)
		f := p.FailOver(2)
		require.Equal(t, j.End().Position, f.Common)
		if live { // the new master has a journal of its own
			_, err := f.Next.CommitRandom(f.Rng, 3, 400)
			require.NoError(t, err)
			_, _, ok := restoretest.WriteJournal(t, f.Shipped, f.Data, f.MasterBlobs(), f.Shipped)
			require.True(t, ok)
		}
		res, err := f.Rejoin()
		require.NoError(t, err)
		require.Equal(t, rejoin.Deltas, res.Way)
		require.Equal(t, f.Common, res.Common.Position)
		require.EqualValues(t, 2, res.Only.Transactions)
		f.Continue(1)
		f.Follow()
	}
}

func TestAFormerMasterRejoinsANewMasterThatWasPacked(t *testing.T) {
	f := restoretest.Following(t).FailOver(4)
	f.Continue(3)
	require.NoError(t, f.Next.Pack(f.Next.LastTID()))
	f.Continue(2)
	before, tids := restoretest.Read(t, f.Former), tidsFrom(t, f.Former, 0)
	require.NoError(t, os.WriteFile(f.Former+".index", []byte("an index"), 0o644))
	files := formerTree(t, f)
	dryRes, err := f.Rejoin(dry)
	require.NoError(t, err)
	require.Equal(t, files, formerTree(t, f))
	require.Equal(t, rejoin.Full, dryRes.Way)
	require.EqualValues(t, len(newest(f)), dryRes.Needed)
	require.Positive(t, dryRes.Free)

	res, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, dryRes.Saved, res.Saved)
	require.Nil(t, res.Applied)
	require.Contains(t, tids[:len(tids)-4], res.Common.LastTID)
	require.GreaterOrEqual(t, res.Only.Transactions, int64(4))
	require.True(t, res.Only.Packed)
	restoretest.RequireSame(t, before, restoretest.Read(t, res.Saved))
	require.Equal(t, "an index", string(restoretest.Read(t, res.Saved+".index")))
	listing := string(restoretest.Read(t, res.Listing))
	for _, tid := range tids[len(tids)-4:] {
		require.Contains(t, listing, tid.String())
	}
	require.NoFileExists(t, f.Former)
	require.NoFileExists(t, f.Former+".index")
	again, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, rejoin.Nothing, again.Way)
	f.Follow()
	restoretest.RequireSame(t, before, restoretest.Read(t, res.Saved))
}

func TestAFullOfTheNewMasterThatWasNotPacked(t *testing.T) {
	t.Run("of which Data.fs is a beginning replaces it", func(t *testing.T) {
		f := restoretest.Following(t).FailOver(0)
		f.Continue(3, restoretest.AsFull)
		res, err := f.Rejoin()
		require.NoError(t, err)
		require.Equal(t, rejoin.Full, res.Way)
		require.Empty(t, res.Saved)
		require.Equal(t, f.Common, res.Common.Position)
		f.Follow()
	})
	t.Run("with what Data.fs has not", func(t *testing.T) {
		f := restoretest.Following(t).FailOver(2)
		f.Continue(3, restoretest.AsFull)
		before := restoretest.Read(t, f.Former)
		res, err := f.Rejoin()
		require.NoError(t, err)
		require.Equal(t, rejoin.Full, res.Way)
		require.Equal(t, f.Common, res.Common.Position)
		require.EqualValues(t, 2, res.Only.Transactions)
		require.False(t, res.Only.Packed)
		restoretest.RequireSame(t, before, restoretest.Read(t, res.Saved))
		f.Follow()
	})
	t.Run("whose end Data.fs has", func(t *testing.T) {
		f := restoretest.Following(t).FailOver(2)
		f.Continue(0, restoretest.AsFull)
		res, err := f.Rejoin()
		require.NoError(t, err)
		require.Equal(t, rejoin.Deltas, res.Way)
		require.EqualValues(t, 2, res.Only.Transactions)
		f.Continue(1)
		f.Follow()
	})
}

// newest returns the bytes of the new master up to its last increment.
func newest(f *restoretest.Failover) []byte { return f.At[f.Newest().Boundary] }

func TestAHostThatWasPromotedAndBackedUpNothingIsFollowed(t *testing.T) {
	f := restoretest.Following(t).FailOver(3)
	before := restoretest.Read(t, f.Former)
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, rejoin.Deltas, res.Way)
	require.Equal(t, 2, res.Epoch)
	require.EqualValues(t, 3, res.Only.Transactions)
	requireKept(t, res.Saved, before, f.Common)
	f.Follow()
}

// A promotion that could not be written to the repository is not known there before the new master backs up into it.
func TestAPromotionIsFollowedWhenItWasDelivered(t *testing.T) {
	p := restoretest.Following(t)
	p.Grow(2)
	require.NoError(t, p.G.Close())
	_, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
	require.NoError(t, err)
	f := &restoretest.Failover{Pair: p, Former: p.G.Path()}
	_, err = f.Rejoin()
	require.ErrorIs(t, err, fault.Refused)
	p.Write(1)
	p.MustBackupInto(p.Shipped)
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, rejoin.Deltas, res.Way)
	require.EqualValues(t, 2, res.Only.Transactions)
	f.Follow()
}

// The master died between the taking of its offer and its own end. What it has committed since is kept.
func TestAMasterWhoseOfferWasTakenRejoins(t *testing.T) {
	for _, only := range []int{0, 2} {
		t.Run(fmt.Sprintf("with %d transactions since", only), func(t *testing.T) {
			p := restoretest.Following(t)
			create(t, p.Shipped, func(e *history.Entry) {
				e.Kind = history.Offered
				e.Offer = &history.Offer{Successor: e.Node, SuccessorHost: "bms3", Target: "/mnt/zodb",
					Acceptance: uuid.NewString()}
			})
			create(t, p.Shipped, func(e *history.Entry) {
				e.Kind, e.Promotion = history.Taken, &history.Promotion{ID: uuid.NewString()}
			})
			p.Grow(only)
			require.NoError(t, p.G.Close())
			f := &restoretest.Failover{Pair: p, Former: p.G.Path()}
			before := restoretest.Read(t, f.Former)
			res, err := f.Rejoin()
			require.NoError(t, err)
			require.Equal(t, rejoin.Deltas, res.Way)
			require.Equal(t, "bms3", res.Host)
			require.EqualValues(t, only, res.Only.Transactions)
			require.Equal(t, p.Newest(), res.Common)
			if only > 0 {
				requireKept(t, res.Saved, before, res.Common.Position)
			}
			restoretest.RequireSame(t, before[:res.Common.Position], restoretest.Read(t, f.Former))
		})
	}
}

// The increments behind the common position must lead to the newest one. Those before it are not needed.
func TestAMissingEntryMattersOnlyBehindTheCommonPosition(t *testing.T) {
	missing := history.Name{Epoch: 1, Number: 4}
	for _, before := range []bool{true, false} {
		t.Run(fmt.Sprintf("before it: %v", before), func(t *testing.T) {
			p := restoretest.Following(t)
			for range 4 {
				p.Step(1)
			}
			f := p.FailOver(1)
			f.Continue(1)
			if !before {
				f.CutFormer(f.EndsOf()[5])
			}
			require.NoError(t, os.Remove(f.Shipped.Path(missing.Path())))
			res, err := f.Rejoin()
			if !before {
				require.ErrorIs(t, err, fault.Gap)
				require.ErrorContains(t, err, missing.Path())
				return
			}
			require.NoError(t, err)
			require.Equal(t, f.Common, res.Common.Position)
			f.Follow()
		})
	}
}

// entryCounter counts the entries of a log that are read.
// keepalived's check asks each second whether a former master may serve again, also while its ZEO server starts.
func TestADryRunKeepsNobodyFromDataFS(t *testing.T) {
	f := restoretest.Following(t).FailOver(1)
	source := &usedSource{Dir: f.Shipped, use: func() {
		lock, err := filestorage.AcquireLock(f.Former)
		require.NoError(t, err)
		require.NoError(t, lock.Release())
	}}
	ask := func(o *rejoin.Options) { dry(o); o.Source = source }
	res, err := f.Rejoin(ask)
	require.NoError(t, err)
	require.NotEqual(t, rejoin.Nothing, res.Way)

	started := false
	source.use = func() {
		if !started {
			lock, err := filestorage.AcquireLock(f.Former)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, lock.Release()) })
		}
		started = true
	}
	_, err = f.Rejoin(ask)
	require.ErrorIs(t, err, fault.Refused, "what it compared may have changed")
	require.ErrorContains(t, err, "is in use by process")
}

// usedSource calls use before each file that is opened.
type usedSource struct {
	backend.Dir
	use func()
}

func (s *usedSource) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	s.use()
	return s.Dir.Open(ctx, name)
}

type entryCounter struct {
	backend.Dir
	opened int
}

func (c *entryCounter) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, history.Dir+"/") {
		c.opened++
	}
	return c.Dir.Open(ctx, name)
}

func TestTheCommonPositionOfALongChainIsFoundWithFewEntries(t *testing.T) {
	const increments = 100
	f := restoretest.Following(t).FailOver(1)
	for range increments {
		f.Continue(1, restoretest.Uncompressed)
	}
	source := &entryCounter{Dir: f.Shipped}
	res, err := f.Rejoin(func(o *rejoin.Options) { o.Source = source })
	require.NoError(t, err)
	require.Equal(t, f.Common, res.Common.Position)
	require.Less(t, source.opened, increments/3)
}

func TestAFileOfDivergedBytesIsNeverOverwritten(t *testing.T) {
	for _, packed := range []bool{false, true} {
		t.Run(fmt.Sprintf("packed %v", packed), func(t *testing.T) {
			f := restoretest.Following(t).FailOver(2)
			f.Continue(2)
			if packed {
				require.NoError(t, f.Next.Pack(f.Next.LastTID()))
				f.Continue(1)
			}
			plan, err := f.Rejoin(dry)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(plan.Saved, []byte("precious"), 0o600))
			require.NoError(t, os.WriteFile(plan.Saved+".2.txt", []byte("precious too"), 0o600))
			res, err := f.Rejoin()
			require.NoError(t, err)
			require.Equal(t, "precious", string(restoretest.Read(t, plan.Saved)))
			if packed {
				require.Equal(t, plan.Saved+".3", res.Saved)
				require.Equal(t, "precious too", string(restoretest.Read(t, plan.Saved+".2.txt")))
			} else {
				require.Equal(t, plan.Saved+".2", res.Saved)
			}
			f.Follow()
		})
	}
}

func TestAnIndexThatIsNewerThanTheCutIsRemovedAndAnOlderOneKept(t *testing.T) {
	for _, older := range []bool{true, false} {
		t.Run(fmt.Sprintf("older %v", older), func(t *testing.T) {
			f := restoretest.Following(t).FailOver(2)
			f.Continue(2)
			ends := f.EndsOf()
			position := ends[len(ends)-1]
			if older {
				position = ends[3]
			}
			file, c, err := filestorage.Open(f.Former)
			require.NoError(t, err)
			defer c.Close()
			x := &filestorage.Index{}
			err = file.ExtendIndex(t.Context(), x, filestorage.MagicSize, position)
			require.NoError(t, err)
			require.NoError(t, filestorage.SaveIndex(f.Former+".index", x, position))
			_, err = f.Rejoin()
			require.NoError(t, err)
			_, err = os.Stat(f.Former + ".index")
			require.Equal(t, older, err == nil)
			f.Follow()
		})
	}
}

func TestADamagedFormerMasterRejoins(t *testing.T) {
	f := restoretest.Following(t).FailOver(5)
	f.Continue(2)
	ends := f.EndsOf()
	n := len(ends)
	restoretest.Change(t, f.Former, func(b []byte) []byte {
		b[ends[n-3]+16] = 'X' // the status of the last but two, and a tail, so that it is seen
		return append(b, b[4:50]...)
	})
	before := restoretest.Read(t, f.Former)
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.EqualValues(t, 3, res.Only.Transactions, "those before the damage")
	requireKept(t, res.Saved, before, f.Common)
	require.Contains(t, string(restoretest.Read(t, res.Listing)), "the rest is damaged")
	f.Follow()
}
