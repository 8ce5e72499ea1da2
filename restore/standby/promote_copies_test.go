package standby_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// twoTargets is a pair whose master has a second target, which the standby does not follow.
type twoTargets struct {
	*restoretest.Pair
	second backend.Dir
}

func withSecondTarget(t *testing.T) twoTargets {
	p := twoTargets{Pair: restoretest.Following(t)}
	p.second = backend.Dir(restoretest.Mkdir(t, p.Dir, "second"))
	p.shipSecond()
	return p
}

func (p twoTargets) shipSecond() { require.NoError(p.T, restoretest.Carry(p.Repo, p.second)) }

// stepSecond commits, backs up, and ships only to the second target.
func (p twoTargets) stepSecond() {
	p.Grow(2)
	p.Backup()
	p.shipSecond()
}

// journalSecond commits, and writes the journal after the last entry of the second target.
func (p twoTargets) journalSecond() {
	p.Grow(2)
	_, _, ok := restoretest.WriteJournal(p.T, p.second, p.G.Path(), p.MasterBlobs(), p.second)
	require.True(p.T, ok)
}

func (p twoTargets) options(o *standby.PromoteOptions) {
	o.Copies = []standby.Copy{{Name: p.second.String(), Place: p.second}}
	o.MustRead = true
}

// promoteAsPlanned promotes, and requires that a dry run has changed nothing and has had the same result.
func promoteAsPlanned(t *testing.T, p *restoretest.Pair, change ...func(*standby.PromoteOptions)) (
	standby.PromoteResult, error) {
	t.Helper()
	before := restoretest.Tree(t, p.Dir)
	plan, refusal := p.Promote(append(change, func(o *standby.PromoteOptions) { o.DryRun = true })...)
	require.Equal(t, before, restoretest.Tree(t, p.Dir))

	res, err := p.Promote(change...)
	require.Equal(t, fault.ExitCode(err), fault.ExitCode(refusal), "dry: %v; real: %v", refusal, err)
	require.Equal(t, res.LastTID, plan.LastTID)
	require.Equal(t, res.Position, plan.Position)
	require.Equal(t, res.Epoch, plan.Epoch)
	require.Equal(t, res.Applied, plan.Applied)
	require.Equal(t, res.Unapplied, plan.Unapplied)
	require.Equal(t, res.Unknown, plan.Unknown)
	return res, err
}

func flipLastByte(b []byte) []byte {
	b[len(b)-20]++
	return b
}

func isAbandoned(t *testing.T, p *restoretest.Pair) bool {
	_, ok := finding.Open(t.Context(), p.Data, nil).Get(finding.AbandonedTransactions)
	return ok
}

func TestAPromotionEndsWithTheNewestCommitOfAnyCopy(t *testing.T) {
	for name, happen := range map[string]func(p twoTargets){
		"both have the same":            func(p twoTargets) { p.Step(2); p.shipSecond() },
		"the followed copy has more":    func(p twoTargets) { p.stepSecond(); p.Step(2) },
		"the other has one more delta":  func(p twoTargets) { p.stepSecond() },
		"the other has two more deltas": func(p twoTargets) { p.Step(1); p.stepSecond(); p.stepSecond() },
		"the other has a journal":       func(p twoTargets) { p.journalSecond() },
		"the other has a longer journal": func(p twoTargets) {
			p.Journal().Commit(2)
			p.journalSecond()
		},
		"the other has a delta and a journal": func(p twoTargets) { p.stepSecond(); p.journalSecond() },
		"the other has a longer journal and a shorter log": func(p twoTargets) {
			p.Step(1)
			p.journalSecond()
		},
		"the followed copy has a longer journal and a shorter log": func(p twoTargets) {
			j := p.Journal()
			p.stepSecond()
			j.Commit(2)
		},
		"the other has the full backup after a pack": func(p twoTargets) {
			p.Grow(3)
			p.PackMaster()
			p.stepSecond()
		},
		"the followed copy has a damaged delta": func(p twoTargets) {
			damaged := p.Step(2)
			p.shipSecond()
			p.Step(2)
			restoretest.Change(p.T, p.DataFileOf(damaged.Boundary), flipLastByte)
		},
		"the other has a damaged delta": func(p twoTargets) {
			damaged := p.Step(2)
			p.stepSecond()
			name := filepath.Base(p.DataFileOf(damaged.Boundary))
			restoretest.Change(p.T, p.second.Path(name), flipLastByte)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := withSecondTarget(t)
			happen(p)
			second := restoretest.Tree(t, p.second.String())

			res, err := promoteAsPlanned(t, p.Pair, p.options)
			require.NoError(t, err)
			restoretest.RequireSame(t, restoretest.Read(t, p.G.Path()), p.StandbyBytes())
			require.Empty(t, res.Missing)
			require.Empty(t, res.Unknown)
			require.Empty(t, res.Undelivered)
			require.False(t, isAbandoned(t, p.Pair))
			require.Equal(t, second, restoretest.Tree(t, p.second.String()))
			p.RequireFreshIndex()
		})
	}
}

func TestAPromotionGetsTheBlobsOfAnotherCopy(t *testing.T) {
	p := withSecondTarget(t)
	p.StepBlobs(7)
	_, err := p.Watch(p.WithBlobs)
	require.NoError(t, err)
	p.CommitBlobs(8)
	p.Backup(p.BackingUpBlobs)
	p.shipSecond()

	res, err := promoteAsPlanned(t, p.Pair, p.options)
	require.NoError(t, err)
	require.Equal(t, &standby.BlobCheck{Found: 2}, res.BlobCheck)
	p.RequireBlobs()
}

func TestAPromotionThatIsStoppedAnywhereStillGetsTheOtherCopy(t *testing.T) {
	for _, point := range []string{"verified", "intended", "appended", "reached", "promoting", "closed", "entry kept",
		"begun"} {
		t.Run(point, func(t *testing.T) {
			p := withSecondTarget(t)
			p.stepSecond()
			p.journalSecond()

			o := standby.PromoteOptions{Data: p.Data, Source: p.Shipped, Now: p.Now}
			p.options(&o)
			ctx := crashpoint.With(t.Context(), func(at string) {
				if at == point {
					panic(restoretest.ErrCrash)
				}
			})
			require.PanicsWithValue(t, restoretest.ErrCrash, func() { _, _ = standby.Promote(ctx, o) })
			res, err := p.Promote(p.options)
			require.NoError(t, err)
			require.Empty(t, res.Missing)
			restoretest.RequireSame(t, restoretest.Read(t, p.G.Path()), p.StandbyBytes())
		})
	}
}

func TestAPromotionContinuesAfterAPromotionThatOnlyAnotherCopyHas(t *testing.T) {
	for name, isFollowedLost := range map[string]bool{"the followed copy is back": false, "it is lost": true} {
		t.Run(name, func(t *testing.T) {
			p := withSecondTarget(t)
			other := p.Node("other", p.second)
			_, err := other.Watch()
			require.NoError(t, err)
			_, err = other.Promote()
			require.NoError(t, err)
			other.Write(2)
			other.MustBackupInto(p.second)
			p.Step(1) // stale
			if isFollowedLost {
				require.NoError(t, os.RemoveAll(p.Shipped.String()))
			}

			res, err := promoteAsPlanned(t, p.Pair, p.options, func(o *standby.PromoteOptions) { o.MustRead = false })
			require.NoError(t, err)
			require.Equal(t, 3, res.Epoch)
			restoretest.RequireSame(t, other.StandbyBytes(), p.StandbyBytes())
		})
	}
}

func TestAPromotionTakesNothingFromAFormerMaster(t *testing.T) {
	p := withSecondTarget(t)
	other := p.PromoteAnother("other")
	other.Write(1)
	other.MustBackupInto(p.Shipped)
	p.stepSecond()

	res, err := promoteAsPlanned(t, p.Pair, p.options)
	require.NoError(t, err)
	require.Empty(t, res.Unknown)
	restoretest.RequireSame(t, other.StandbyBytes(), p.StandbyBytes())
}

// stalled is a repository whose files never arrive.
type stalled struct{ backend.Place }

func (s stalled) Open(ctx context.Context, _ string) (io.ReadCloser, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// sealed is a repository that is opened with writer.key.
type sealed struct{ backend.Place }

func (s sealed) Abilities() backend.Abilities { return s.Place.Abilities() | backend.IsSealed }

// unreadable has the ways in which a repository cannot be read. Each returns what is opened in its place.
var unreadable = map[string]func(t *testing.T, dir backend.Dir) backend.Place{
	"missing": func(_ *testing.T, dir backend.Dir) backend.Place { return dir + "-missing" },
	"an empty mount point": func(t *testing.T, _ backend.Dir) backend.Place {
		return backend.Dir(t.TempDir())
	},
	"unresponsive": func(_ *testing.T, dir backend.Dir) backend.Place { return stalled{dir} },
}

func TestAPromotionWithoutTheFollowedCopyNeedsConsent(t *testing.T) {
	for name, fail := range unreadable {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			p := withSecondTarget(t)
			p.stepSecond()
			source := fail(t, p.Shipped)
			without := func(o *standby.PromoteOptions) { o.Source, o.DrainLimit = source, time.Minute }

			_, err := promoteAsPlanned(t, p.Pair, p.options, without)
			require.ErrorIs(t, err, standby.ErrUnreadable)
			require.Equal(t, 3, fault.ExitCode(err))
			require.Contains(t, fault.Next(err), "--outage-limit 1s")
			require.Equal(t, node.Standby, p.State().Role)
			require.Nil(t, p.State().Promoting)

			res, err := promoteAsPlanned(t, p.Pair, p.options, without,
				func(o *standby.PromoteOptions) { o.MustRead = false })
			require.NoError(t, err)
			require.NotEmpty(t, res.Undelivered)
			restoretest.RequireSame(t, restoretest.Read(t, p.G.Path()), p.StandbyBytes())
		}))
	}
}

func TestCommitsInACopyThatWasNotReadBecomeAFinding(t *testing.T) {
	for name, fail := range unreadable {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			p := withSecondTarget(t)
			p.Step(1)
			p.stepSecond()
			p.journalSecond()
			place := fail(t, p.second)

			res, err := promoteAsPlanned(t, p.Pair, p.options,
				func(o *standby.PromoteOptions) { o.Copies[0].Place = place })
			require.NoError(t, err)
			require.Equal(t, 1, res.Applied)
			require.Len(t, res.Unknown, 1)
			require.False(t, isAbandoned(t, p.Pair))

			left := standby.FindAbandoned(t.Context(), p.Data, p.State(), nil, p.Shipped, p.second)
			require.NotNil(t, left.Finding)
			require.Contains(t, fault.Next(left.Finding.Err()), "--at "+p.G.LastTID().String())
			left.Keep(t.Context(), nil)
			require.NoFileExists(t, hints.UndrainedMark(p.Data))
		}))
	}
}

func TestACopyThatTheKeyDoesNotDecryptStopsAPromotionOnlyIfItHasMore(t *testing.T) {
	for name, hasMore := range map[string]bool{"it has more": true, "it has the same": false} {
		t.Run(name, func(t *testing.T) {
			p := withSecondTarget(t)
			p.Step(1)
			if p.shipSecond(); hasMore {
				p.stepSecond()
			}

			withWriterKey := func(o *standby.PromoteOptions) { o.Copies[0].Place = sealed{p.second} }
			res, err := promoteAsPlanned(t, p.Pair, p.options, withWriterKey)
			if hasMore {
				require.ErrorIs(t, err, standby.ErrUnreadable)
				require.Contains(t, fault.Next(err), "recovery.key")
				require.Equal(t, node.Standby, p.State().Role)
				res, err = promoteAsPlanned(t, p.Pair, p.options, withWriterKey,
					func(o *standby.PromoteOptions) { o.MustRead = false })
			}
			require.NoError(t, err)
			require.Equal(t, hasMore, res.Unapplied == 1)
			require.Equal(t, hasMore, len(res.Missing) > 0)
			require.Equal(t, hasMore, isAbandoned(t, p.Pair))
		})
	}
}

func TestAnotherCopyIsExaminedUntilItHasThePromotion(t *testing.T) {
	p := withSecondTarget(t)
	_, err := p.Promote(p.options)
	require.NoError(t, err)
	examine := func() *finding.Finding {
		left := standby.FindAbandoned(t.Context(), p.Data, p.State(), nil, p.Shipped, p.second)
		left.Keep(t.Context(), nil)
		return left.Finding
	}
	require.Nil(t, examine())
	require.FileExists(t, hints.UndrainedMark(p.Data))

	p.stepSecond() // the old master still runs
	require.NotNil(t, examine())
}

func TestAJournalThatWasSetAsideBeforeThePromotionIsNoFinding(t *testing.T) {
	p := withSecondTarget(t)
	p.journalSecond()
	name := p.second.Path(journal.Name(p.Newest().Entry.Name))
	require.NoError(t, os.Rename(name, name+".quarantine")) // as after a pack that has removed its last transaction
	p.Step(1)
	p.shipSecond()

	_, err := p.Promote(p.options)
	require.NoError(t, err)
	require.False(t, isAbandoned(t, p.Pair))
}

func TestADryRunEndsWhereThePromotionOfADivergedStandbyEnds(t *testing.T) {
	for name, happen := range map[string]func(p *restoretest.Pair){
		"a delta is damaged": func(p *restoretest.Pair) {
			p.Step(1)
			restoretest.Change(p.T, p.DataFileOf(p.Step(1).Boundary), flipLastByte)
			p.Step(1)
		},
		"a full backup follows a damaged delta": func(p *restoretest.Pair) {
			restoretest.Change(p.T, p.DataFileOf(p.Step(1).Boundary), flipLastByte)
			p.Step(1, restoretest.AsFull)
			p.Step(1)
		},
		"a full backup is damaged": func(p *restoretest.Pair) {
			p.Step(1)
			restoretest.Change(p.T, p.DataFileOf(p.Step(1, restoretest.AsFull).Boundary), flipLastByte)
		},
		"the last entry is damaged": func(p *restoretest.Pair) {
			p.Step(1)
			restoretest.Change(p.T, p.EntryFileOf(p.Step(1).Boundary), func([]byte) []byte { return []byte("{") })
		},
		"a pack has removed its last transaction": func(p *restoretest.Pair) {
			p.Grow(40)
			p.PackMaster()
			p.Step(1)
		},
		"the master was rolled back": func(p *restoretest.Pair) {
			goBack(p)
			p.Step(1, restoretest.Replaced)
			p.Step(1)
		},
		"the master's file was replaced, and no entry says so": func(p *restoretest.Pair) {
			goBack(p)
			full := p.Step(1, restoretest.Replaced)
			p.ChangeEntry(full.Boundary, func(e *history.Entry) { e.Data.Reason = "requested" })
		},
		"the same after a pack": func(p *restoretest.Pair) {
			goBack(p)
			p.Grow(2)
			p.PackMaster()
			full := p.Step(1, restoretest.Replaced)
			p.ChangeEntry(full.Boundary, func(e *history.Entry) { e.Data.Reason = "requested" })
		},
		"the same while the standby lags": func(p *restoretest.Pair) {
			old, err := os.ReadFile(p.G.Path())
			require.NoError(p.T, err)
			p.Step(3)
			putBack(p, old)
			full := p.Step(1, restoretest.Replaced)
			p.ChangeEntry(full.Boundary, func(e *history.Entry) { e.Data.Reason = "requested" })
		},
		"a pack has removed the last transaction of a pending delta": func(p *restoretest.Pair) {
			for range 2 {
				_, err := p.G.Commit("", "empty")
				require.NoError(p.T, err)
				p.Step(0)
				p.PackMaster()
				p.Step(1)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			happen(p)
			_, err := promoteAsPlanned(t, p)
			require.NoError(t, err)
		})
	}
}

// goBack lets the standby apply some commits, and then puts the master's Data.fs back to before them.
func goBack(p *restoretest.Pair) {
	old, err := os.ReadFile(p.G.Path())
	require.NoError(p.T, err)
	p.Step(3)
	_, err = p.Watch()
	require.NoError(p.T, err)
	putBack(p, old)
}

func putBack(p *restoretest.Pair, old []byte) {
	require.NoError(p.T, p.G.Close())
	require.NoError(p.T, os.WriteFile(p.G.Path(), old, 0o644))
	var err error
	p.G, err = fixtures.Open(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(p.T, err)
}
