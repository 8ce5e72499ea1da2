package standby_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// unreliable is a place that passes the result of each read through a function.
type unreliable struct {
	backend.Place
	spoil func(name string, b []byte, err error) ([]byte, error)
}

func (u unreliable) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	b, err := backend.ReadSmall(ctx, u.Place, name, 1<<20)
	if b, err = u.spoil(name, b, err); err != nil {
		return nil, err
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

func (u unreliable) Tail(ctx context.Context, name string, at int64) ([]byte, error) {
	b, err := u.Place.Tail(ctx, name, at)
	return u.spoil(name, b, err)
}

func (u unreliable) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	if _, err := u.spoil(dir, nil, nil); err != nil {
		return nil, err
	}
	return u.Place.List(ctx, dir)
}

// failingFor lets a promotion fail to read the names with a part, for some time from now.
func failingFor(d time.Duration, part string, failure error) func(*standby.PromoteOptions) {
	end := time.Now().Add(d)
	return func(o *standby.PromoteOptions) {
		o.Source = unreliable{o.Source, func(name string, b []byte, err error) ([]byte, error) {
			if strings.Contains(name, part) && time.Now().Before(end) {
				return nil, failure
			}
			return b, err
		}}
	}
}

// lagging returns a standby that has applied neither a delta with a blob, nor the journal after it.
func lagging(t *testing.T) *restoretest.Pair {
	p := restoretest.Following(t)
	_, err := p.Watch(p.WithBlobs)
	require.NoError(t, err)
	p.StepBlobs(900)
	p.Journal().Commit(2)
	return p
}

func hasAbandoned(p *restoretest.Pair) bool {
	_, ok := finding.Open(context.Background(), p.Data, nil).Get(finding.AbandonedTransactions)
	return ok
}

func TestNoSingleFailedReadCostsAPromotionATransaction(t *testing.T) {
	for name, failure := range map[string]error{"error": syscall.EIO, "permission": syscall.EACCES,
		"timeout": fault.Unreachable, "short": nil, "wrong": nil} {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			stride := int64(1)
			if testing.Short() {
				stride = 17
			}
			for nth := 1 + int64(len(name))%stride; ; nth += stride {
				p := lagging(t)
				var reads atomic.Int64
				spoil := func(_ string, b []byte, err error) ([]byte, error) {
					switch {
					case reads.Add(1) != nth:
					case failure != nil:
						return nil, failure
					case name == "short":
						b = b[:len(b)*3/4]
					case len(b) > 0:
						b[len(b)*3/4] ^= 0x80
					}
					return b, err
				}
				_, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = unreliable{p.Shipped, spoil} })
				require.NoError(t, err, nth)
				require.True(t, bytes.Equal(restoretest.Read(t, p.G.Path()), p.StandbyBytes()), nth)
				p.RequireBlobs()
				require.False(t, hasAbandoned(p), nth)
				if reads.Load() < nth {
					return
				}
			}
		}))
	}
}

func TestAPromotionRefusesASourceThatRejectsIt(t *testing.T) {
	for part, failure := range map[string]error{"": errors.New("wrong password"), "log": syscall.EACCES,
		".deltafs": syscall.EACCES, "journal": syscall.EACCES, ".blob": syscall.EACCES} {
		t.Run(part, func(t *testing.T) {
			p := lagging(t)
			_, err := p.Promote(failingFor(time.Hour, part, failure))
			require.ErrorIs(t, err, fault.Refused)
			require.Contains(t, fault.Next(err), "--no-drain")
			require.Equal(t, node.Standby, p.State().Role)
			res, err := p.Promote()
			require.NoError(t, err)
			require.Equal(t, p.G.LastTID(), res.LastTID)

			_, err = lagging(t).Promote(failingFor(time.Hour, part, failure),
				func(o *standby.PromoteOptions) { o.NoDrain = true })
			require.NoError(t, err)
		})
	}
}

func TestAPromotionWaitsForAnOutageUpToItsLimit(t *testing.T) {
	for _, part := range []string{"", ".deltafs", "journal"} {
		for _, failure := range []error{fault.Unreachable, syscall.ESTALE} {
			t.Run(part+" "+failure.Error(), restoretest.Simulated(func(t *testing.T) {
				testkit.OneIn(t, 2)
				p := lagging(t)
				res, err := p.Promote(failingFor(95*time.Second, part, failure))
				require.NoError(t, err)
				require.Equal(t, p.G.LastTID(), res.LastTID)

				for limit, outage := range map[time.Duration]time.Duration{0: 135 * time.Second,
					10 * time.Second: 15 * time.Second} {
					p = lagging(t)
					res, err = p.Promote(failingFor(outage, part, failure),
						func(o *standby.PromoteOptions) { o.OutageLimit = limit })
					require.NoError(t, err)
					require.Less(t, res.LastTID, p.G.LastTID())
					_, err = p.Promote()
					require.NoError(t, err)
					require.True(t, hasAbandoned(p))
				}
			}))
		}
	}
}

func TestAPromotionAppliesAllThatIsSound(t *testing.T) {
	t.Run("the journal of a source that cannot be written", func(t *testing.T) {
		p := lagging(t)
		res, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = readOnly{p.Shipped} })
		require.NoError(t, err)
		require.Equal(t, p.G.LastTID(), res.LastTID)
	})
	t.Run("the increments before a damaged entry", func(t *testing.T) {
		p := restoretest.Following(t)
		sound := p.Step(1)
		restoretest.Change(t, p.EntryFileOf(p.Step(1).Boundary), func(b []byte) []byte { return b[9:] })
		res, err := p.Promote()
		require.NoError(t, err)
		require.Equal(t, sound.LastTID, res.LastTID)
	})
	t.Run("a journal that continues after the next increment", func(t *testing.T) {
		p := restoretest.Following(t)
		j := p.Journal()
		j.Commit(1)
		p.Backup()
		j.Commit(2)
		frames := restoretest.Read(t, p.Shipped.Path(j.Name))
		p.Ship()
		require.NoError(t, os.WriteFile(p.Shipped.Path(j.Name), frames, 0o644))
		res, err := p.Promote()
		require.NoError(t, err)
		require.Equal(t, p.G.LastTID(), res.LastTID)
	})
}

func TestADryRunOfAPromotionPredictsItAndChangesNothing(t *testing.T) {
	dry := func(o *standby.PromoteOptions) { o.DryRun, o.Exec = true, "false" }
	for name, arrange := range map[string]func(*restoretest.Pair, *standby.PromoteOptions){
		"sound":    func(*restoretest.Pair, *standby.PromoteOptions) {},
		"no drain": func(_ *restoretest.Pair, o *standby.PromoteOptions) { o.NoDrain = true },
		"gone":     func(p *restoretest.Pair, o *standby.PromoteOptions) { o.Source = p.Shipped + ".gone" },
		"denied": func(_ *restoretest.Pair, o *standby.PromoteOptions) {
			failingFor(time.Hour, ".deltafs", syscall.EACCES)(o)
		},
		"damaged": func(p *restoretest.Pair, _ *standby.PromoteOptions) {
			restoretest.Change(p.T, p.DataFileOf(p.Newest()), func(b []byte) []byte { return b[:9] })
		},
		"a damaged header": func(p *restoretest.Pair, _ *standby.PromoteOptions) {
			pos := p.G.Size()
			p.Grow(3)
			restoretest.Overwrite(p.T, p.G.Path(), pos+16, []byte{0xf0})
			_, err := incremental.Backup(t.Context(), incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo,
				Now: p.Now, Blobs: incremental.BlobOptions{Directory: p.MasterBlobs()}})
			require.NoError(p.T, err)
			p.Ship()
		},
		"a missing blob": func(p *restoretest.Pair, _ *standby.PromoteOptions) {
			require.NoError(p.T, os.RemoveAll(p.Shipped.Path("blobs")))
		},
		"written to": func(p *restoretest.Pair, _ *standby.PromoteOptions) { p.Write(1) },
	} {
		t.Run(name, func(t *testing.T) {
			p := lagging(t)
			given := standby.PromoteOptions{Source: p.Shipped}
			arrange(p, &given)
			options := func(o *standby.PromoteOptions) { o.Source, o.NoDrain = given.Source, given.NoDrain }
			_, release := p.HoldLock(t)
			before := restoretest.Tree(t, p.Dir)
			plan, refusal := p.Promote(options, dry)
			require.Equal(t, before, restoretest.Tree(t, p.Dir))
			release()
			res, err := p.Promote(options)
			require.Equal(t, []any{fault.ExitCode(err), res.Epoch, res.LastTID, res.Applied, res.Unapplied},
				[]any{fault.ExitCode(refusal), plan.Epoch, plan.LastTID, plan.Applied, plan.Unapplied})
		})
	}
}

func TestAJournalThatWasLeftIsAFindingAlsoAfterTheFirstBackup(t *testing.T) {
	for _, commits := range []int{0, 2} {
		p := restoretest.Following(t)
		p.Journal().Commit(commits)
		_, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
		require.NoError(t, err)
		p.Write(1)
		p.MustBackupInto(p.Shipped)
		_, err = p.Promote()
		require.NoError(t, err)
		require.Equal(t, commits > 0, hasAbandoned(p))
		require.NoFileExists(t, p.Data+".zodbrepl-undrained")
	}
}

func TestAStandbyBeforeAPackIsNotMoreAdvanced(t *testing.T) {
	p := restoretest.Following(t)
	_, err := p.G.Commit("", "empty")
	require.NoError(t, err)
	p.Step(0)
	other := p.Node("other", p.Shipped)
	_, err = other.Watch()
	require.NoError(t, err)
	p.PackMaster()
	p.Step(0)
	_, err = p.Watch()
	require.NoError(t, err)
	require.Less(t, p.State().Applied.LastTID, other.State().Applied.LastTID)

	_, err = promoteAsPlanned(t, p, func(o *standby.PromoteOptions) { o.MostAdvanced = true })
	require.NoError(t, err)
}
