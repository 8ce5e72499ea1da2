package standby_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// followLive polls once, and requires that the standby has all of the journal.
func followLive(t *testing.T, p *restoretest.Pair, j *restoretest.Journal) {
	t.Helper()
	_, err := p.Watch()
	require.NoError(t, err)
	p.RequireTrue()
	require.Equal(t, j.End(), p.State().Applied.Boundary.Boundary)
}

func TestAJournalBringsCommitsBeforeTheNextIncrement(t *testing.T) {
	for name, more := range map[string]int{"the increment has the same": 0, "the increment has more": 2} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			j := p.Journal()
			j.Commit(2)
			followLive(t, p, j)
			j.Commit(1)
			j.Commit(3)
			followLive(t, p, j)

			p.Step(more)
			p.Step(1)
			_, err := p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireFreshIndex()
		})
	}
}

func TestAJournalThatIsKilledAnywhereLosesNothing(t *testing.T) {
	points := []string{"verified", "intended", "writing", "appended", "reached"}
	for _, point := range restoretest.Sample(points, 2, 1) {
		t.Run(point, func(t *testing.T) {
			p := restoretest.Following(t)
			j := p.Journal()
			j.Commit(2)
			followLive(t, p, j)
			j.Commit(3)
			p.Kill("watch", point, 1)
			p.RequireAllowed()
			require.NoError(t, os.Rename(p.Shipped.Path(j.Name), p.Shipped.Path("away")))
			_, err := p.Watch() // also without the journal it knows the bytes that it was writing
			require.NoError(t, err)
			p.RequireTrue()
			require.NoError(t, os.Rename(p.Shipped.Path("away"), p.Shipped.Path(j.Name)))
			followLive(t, p, j)
			p.Step(1)
			_, err = p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireFreshIndex()
		})
	}
}

func TestBytesOfAJournalThatAPowerFailureLeavesAreCutOff(t *testing.T) {
	for name, left := range powerFailures(2) {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			j := p.Journal()
			j.Commit(4)
			p.StopAt(t, "intended")
			require.NoError(t, os.WriteFile(p.Data, left(old, p.At[j.End()]), 0o644))
			followLive(t, p, j)
		})
	}
}

func TestAJournalThatCannotBeUsedChangesNothing(t *testing.T) {
	change := func(t *testing.T, p *restoretest.Pair, j *restoretest.Journal, do func([]byte) []byte) {
		b, err := os.ReadFile(p.Shipped.Path(j.Name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(p.Shipped.Path(j.Name), do(b), 0o644))
	}
	for name, do := range map[string]func([]byte) []byte{
		"a byte of the header":  func(b []byte) []byte { b[40]++; return b },
		"a byte of the frame":   func(b []byte) []byte { b[len(b)-100]++; return b },
		"a byte of the hash":    func(b []byte) []byte { b[len(b)-20]++; return b },
		"a torn end":            func(b []byte) []byte { return b[:len(b)-1] },
		"a torn end of zeros":   func(b []byte) []byte { clear(b[len(b)-100:]); return b },
		"an empty file":         func([]byte) []byte { return nil },
		"something else":        func([]byte) []byte { return []byte("journals are not this\n") },
		"a frame without begin": func(b []byte) []byte { return b[len(b)/2:] },
	} {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			j := p.Journal()
			j.Commit(1)
			change(t, p, j, do)
			_, err := p.Watch()
			if strings.HasPrefix(name, "a torn end") || name == "an empty file" { // as when it is being written
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, fault.Corrupt)
			}
			restoretest.RequireSame(t, old, p.StandbyBytes())
			p.Step(1)
			_, err = p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
		}))
	}
}

func TestATransactionIsFoundInTheIncrementsAndInTheJournal(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(3)
	j := p.Journal()
	j.Commit(2)
	f, closer, err := filestorage.Open(p.G.Path())
	require.NoError(t, err)
	defer closer.Close()
	for txn, err := range f.Transactions(filestorage.MagicSize) {
		require.NoError(t, err)
		held, ok, err := repository.FindTransaction(t.Context(), p.Shipped, txn.TID)
		require.NoError(t, err)
		require.True(t, ok, txn.TID)
		require.Equal(t, 1, held.Epoch)
		_, ok, err = repository.FindTransaction(t.Context(), p.Shipped, txn.TID+1)
		require.NoError(t, err)
		require.False(t, ok, txn.TID)
	}
}

// Some servers write the pieces of a file in any order.
func TestAFrameMayHaveAHoleForAMoment(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		j := p.Journal()
		j.Commit(1)
		whole, err := os.ReadFile(p.Shipped.Path(j.Name))
		require.NoError(t, err)
		torn := bytes.Clone(whole)
		clear(torn[len(torn)-300 : len(torn)-100])
		require.NoError(t, os.WriteFile(p.Shipped.Path(j.Name), torn, 0o644))
		now := time.Now()
		w := p.Start(func(o *standby.WatchOptions) { o.Now = func() time.Time { return now } })
		time.Sleep(100 * time.Millisecond) // many looks
		require.NoError(t, os.WriteFile(p.Shipped.Path(j.Name), whole, 0o644))
		p.Until("applied it", func(st node.State) bool { return st.Applied.Boundary.Boundary == j.End() })
		require.Zero(t, w.Log.Count("cannot be used"))
		require.NoError(t, w.Stop(t))
	})
}

func TestAPromotionTakesTheJournalAlong(t *testing.T) {
	p := restoretest.Following(t)
	j := p.Journal()
	j.Commit(2)
	followLive(t, p, j)
	j.Commit(2)
	f := p.FailOver(1) // one more, that nobody has but the former master
	require.Equal(t, j.End(), p.State().Promotion.Boundary.Boundary)
	f.Continue(2)
	f.Continue(1)
	_, err := f.Rejoin()
	require.NoError(t, err)
	f.Follow()
}

func TestAStandbyThatHadMoreOfAJournalThanThePromotedOneKeepsIt(t *testing.T) {
	for _, c := range []struct {
		name     string
		promoted int // frames of three that the promoted standby has
		other    int
		diverges bool
	}{
		{"fewer", 2, 1, false},
		{"the same", 2, 2, false},
		{"more", 1, 3, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			other := p.Node("other", p.Shipped)
			_, err := other.Watch()
			require.NoError(t, err)
			j := p.Journal()
			for frame := 1; frame <= 3; frame++ {
				j.Commit(1)
				if frame <= c.promoted {
					_, err := p.Watch()
					require.NoError(t, err)
				}
				if frame <= c.other {
					_, err := other.Watch()
					require.NoError(t, err)
				}
			}
			require.NoError(t, os.Remove(p.Shipped.Path(j.Name)))
			had := other.StandbyBytes()
			f := p.FailOver(0)
			f.Continue(2)
			_, err = other.Watch()
			if c.diverges {
				require.ErrorIs(t, err, fault.Diverged)
				restoretest.RequireSame(t, had, other.StandbyBytes())
				return
			}
			require.NoError(t, err)
			other.RequireCurrent()
		})
	}
}

// The standby has applied an older entry than the promoted one, and a later commit. The entries between are pruned.
func TestAPackDoesNotExplainWhatAStandbyHadMoreOfAJournal(t *testing.T) {
	for name, isLost := range map[string]bool{"the promoted host had it": false, "it was lost": true} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			other := p.Node("other", backend.Dir(restoretest.Mkdir(t, p.Dir, "second")))
			require.NoError(t, restoretest.Carry(p.Repo, other.Shipped))
			overwrite(t, p.G)
			if isLost {
				p.Step(0)
			}
			overwrite(t, p.G)
			_, end, _ := restoretest.WriteJournal(t, other.Shipped, p.G.Path(), "", other.Shipped)
			if !isLost {
				p.Step(0)
			}
			_, err := other.Watch()
			require.NoError(t, err)
			require.Equal(t, end, other.State().Applied.Boundary.Boundary)
			had := other.StandbyBytes()

			f := p.FailOver(0)
			overwrite(t, f.Next)
			require.NoError(t, f.Next.Pack(f.Next.LastTID()))
			f.Continue(0, func(o *incremental.BackupOptions) { o.KillOld = true })
			other.Shipped = p.Shipped
			_, err = other.Watch()
			if isLost {
				require.ErrorIs(t, err, fault.Diverged)
				restoretest.RequireSame(t, had, other.StandbyBytes())
				saved, err := rejoin.Run(t.Context(), rejoin.Options{Data: other.Data, Source: other.Shipped})
				require.NoError(t, err)
				restoretest.RequireSame(t, had, restoretest.Read(t, saved.Saved))
			}
			_, err = other.Watch()
			require.NoError(t, err)
			restoretest.RequireSame(t, p.StandbyBytes(), other.StandbyBytes())
		})
	}
}

// overwrite commits a new revision of one object, always the same.
func overwrite(t *testing.T, g *fixtures.Grower) {
	txn := g.Begin("", "", nil)
	txn.Store(5001, []byte("revision"))
	require.NoError(t, txn.Vote())
	_, err := txn.Finish()
	require.NoError(t, err)
}

func TestAPromotionNamesAStandbyThatHasMore(t *testing.T) {
	p := restoretest.Following(t)
	other := p.Node("other", p.Shipped)
	_, err := other.Watch()
	require.NoError(t, err)
	j := p.Journal()
	j.Commit(2)
	_, err = other.Watch()
	require.NoError(t, err)
	require.NoError(t, os.Remove(p.Shipped.Path(j.Name)))

	before := p.State()
	most := func(o *standby.PromoteOptions) { o.MostAdvanced = true }
	_, err = p.Promote(most)
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, other.Data)
	require.Equal(t, before, p.State())
	var log bytes.Buffer
	_, err = p.Promote(func(o *standby.PromoteOptions) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	require.NoError(t, err)
	require.Contains(t, log.String(), "another node has later transactions")
}

func TestAStandbyThatWasAwayGetsTheJournalOfThePromotedOne(t *testing.T) {
	p := restoretest.Following(t)
	other := p.Node("other", p.Shipped)
	_, err := other.Watch()
	require.NoError(t, err)
	j := p.Journal()
	j.Commit(2)
	followLive(t, p, j)
	promoted := j.End()
	before := *p
	_, err = p.Promote()
	require.NoError(t, err)
	before.Grow(1) // the old master goes on for a moment
	_, _, ok := restoretest.WriteJournal(t, p.Repo, p.G.Path(), p.MasterBlobs(), p.Shipped)
	require.True(t, ok)

	// The promoted one is lost before its first backup.
	_, err = other.Watch()
	require.NoError(t, err)
	require.Equal(t, promoted, other.State().Applied.Boundary.Boundary)
	res, err := other.Promote(func(o *standby.PromoteOptions) { o.MostAdvanced = true })
	require.NoError(t, err)
	require.Equal(t, promoted, res.Boundary.Boundary)
}

// The watch looks at the log only once in an hour, and at the journal all the time.
func TestWhatAMasterWritesAfterAPromotionReachesNoOtherStandby(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		other := p.Node("other", p.Shipped)
		j := p.Journal() // the watch finds it at its first look
		w := other.Start(func(o *standby.WatchOptions) { o.Interval, o.LiveInterval = time.Hour, time.Millisecond })
		j.Commit(2)
		other.Until("it has the journal", func(st node.State) bool { return st.Applied.Boundary.Boundary == j.End() })
		followLive(t, p, j)
		promoted := j.End()
		before := *p
		_, err := p.Promote()
		require.NoError(t, err)
		for range 3 {
			before.Grow(1)
			_, _, ok := restoretest.WriteJournal(t, p.Repo, p.G.Path(), p.MasterBlobs(), p.Shipped)
			require.True(t, ok)
		}
		other.Until("it follows the promotion", func(st node.State) bool { return st.Epoch() == 2 })
		require.Equal(t, promoted, other.State().Applied.Boundary.Boundary)
		require.NoError(t, w.Stop(t))
	})
}

func TestAPromotionNamesWhatOnlyTheLastMasterHad(t *testing.T) {
	p := restoretest.Following(t)
	other := p.Node("other", p.Shipped)
	_, err := other.Watch()
	require.NoError(t, err)
	j := p.Journal()
	j.Commit(2)
	followLive(t, p, j)
	_, err = p.Promote()
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(p.Shipped.Path("journal")))
	_, err = other.Watch()
	require.NoError(t, err)
	_, err = other.Promote(func(o *standby.PromoteOptions) { o.MostAdvanced = true })
	require.ErrorIs(t, err, fault.Refused)
	_, err = other.Promote()
	require.NoError(t, err)
	require.NotEmpty(t, other.State().Promotion.Missing)
}

func TestAStandbyThatHasOtherCommitsThanTheJournalHasDiverged(t *testing.T) {
	p := restoretest.Following(t)
	other := filepath.Join(t.TempDir(), "Data.fs")
	b, err := os.ReadFile(p.G.Path())
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(other, b, 0o644))
	j := p.Journal()
	j.Commit(2)
	followLive(t, p, j)
	before := p.StandbyBytes()

	g, err := fixtures.Open(other, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.Commit("", "of the host that was promoted", fixtures.Record{OID: 77, Data: make([]byte, 9000)})
	require.NoError(t, err)
	require.NoError(t, os.Remove(p.Shipped.Path(j.Name)))
	_, _, ok := restoretest.WriteJournal(t, p.Shipped, other, "", p.Shipped)
	require.True(t, ok)
	_, err = p.Watch()
	require.ErrorIs(t, err, fault.Diverged)
	restoretest.RequireSame(t, before, p.StandbyBytes())
}
