package restore_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// interrupted is a repository in which something happens just before the first file of a kind is opened.
type interrupted struct {
	backend.Dir
	kind     string // a part of the file's name
	do       func()
	readOnly bool
	done     atomic.Bool
}

func (p *interrupted) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.Contains(name, p.kind) && p.done.CompareAndSwap(false, true) {
		p.do()
	}
	return p.Dir.Open(ctx, name)
}

func (p *interrupted) Put(ctx context.Context, name string, from io.ReaderAt, size int64,
	tell backend.Progress) (int64, error) {
	if p.readOnly {
		return 0, os.ErrPermission
	}
	return p.Dir.Put(ctx, name, from, size, tell)
}

func keepNewest(t *testing.T, repo backend.Dir, cut bool) retention.Result {
	res, err := retention.Prune(t.Context(), repo,
		retention.Options{Local: repo, Keep: retention.Keep{Last: 1}, CutChains: cut, Orphans: true})
	require.NoError(t, err)
	return res
}

func chainCount(t *testing.T, repo backend.Dir) int {
	l, err := repository.List(t.Context(), repo)
	require.NoError(t, err)
	return len(l.Chains)
}

// chainsWithBlobs returns a master whose older chain has blobs of its own, and the options that recover that chain.
func chainsWithBlobs(t *testing.T) (*restoretest.Pair, restore.RecoverOptions) {
	p := restoretest.NewPair(t)
	p.StepBlobs(5001)
	old := p.StepBlobs(5001)
	p.CommitBlobs(5001)
	require.NoError(t, p.G.Pack(p.G.LastTID()))
	require.Equal(t, "full", p.Backup(p.BackingUpBlobs).Action)
	return p, restore.RecoverOptions{At: catalog.MomentAt(old.LastTID), Output: p.Data,
		Blobs: restore.BlobOptions{Directory: p.Blobs()}}
}

func TestAChainIsNotRemovedWhileItIsRecovered(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *restoretest.Pair){
		"prune":      func(t *testing.T, p *restoretest.Pair) { keepNewest(t, p.Repo, false) },
		"cut chains": func(t *testing.T, p *restoretest.Pair) { keepNewest(t, p.Repo, true) },
		"kill old": func(_ *testing.T, p *restoretest.Pair) {
			p.Backup(p.BackingUpBlobs, func(o *incremental.BackupOptions) { o.Full, o.KillOld = true, true })
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, o := chainsWithBlobs(t)
			o.Source = &interrupted{Dir: p.Repo, kind: ".fsz", do: func() { remove(t, p) }}
			_, err := restore.Recover(t.Context(), o)
			require.NoError(t, err)
			p.RequireBlobs()
			remove(t, p)
			require.Equal(t, 1, chainCount(t, p.Repo), "the recovery has ended")
		})
	}
}

func TestARecoveryThatMayOnlyReadSaysThatPruneRemovedItsChain(t *testing.T) {
	for _, kind := range []string{".fsz", ".blobs", "blobs/"} {
		for _, skip := range []bool{false, true} {
			p, o := chainsWithBlobs(t)
			o.Source = &interrupted{Dir: p.Repo, kind: kind, readOnly: true,
				do: func() { keepNewest(t, p.Repo, false) }}
			o.Blobs.SkipMissing = skip
			_, err := restore.Recover(t.Context(), o)
			require.ErrorContains(t, err, "prune", kind)
			require.Equal(t, 6, fault.ExitCode(err))
			require.Contains(t, fault.Next(err), "write permission")
			require.NotContains(t, fault.Next(err), "--full")
			require.NoFileExists(t, p.Data)
		}
	}
}

// A blob that the chain has no content for is looked up in the lists of all chains.
func TestARecoverySurvivesThatAnotherChainIsPruned(t *testing.T) {
	p, o := chainsWithBlobs(t)
	lacking := p.CommitBlobs(5002)
	p.Backup()
	p.Backup(p.BackingUpBlobs, restoretest.AsFull)
	o.At = catalog.MomentAt(lacking)
	o.Source = &interrupted{Dir: p.Repo, kind: ".fsz", do: func() { keepNewest(t, p.Repo, false) }}
	_, err := restore.Recover(t.Context(), o)
	require.NoError(t, err)
	p.RequireBlobs()
	require.Equal(t, 2, chainCount(t, p.Repo))
}

func TestAPruneIsNoFaultForADrillOrAVerification(t *testing.T) {
	for _, kind := range []string{".dat", ".fsz", "blobs/"} {
		under := func() (*restoretest.Pair, *interrupted) {
			p, _ := chainsWithBlobs(t)
			return p, &interrupted{Dir: p.Repo, kind: kind, readOnly: true,
				do: func() { keepNewest(t, p.Repo, false) }}
		}
		p, place := under()
		verified, err := verify.Repository(t.Context(), place, verify.Options{Local: p.Repo})
		require.NoError(t, err, kind)
		require.True(t, verified.OK)

		p, place = under()
		drilled, err := restore.Drill(t.Context(), restore.DrillOptions{Place: place, Scratch: t.TempDir()})
		require.NoError(t, err, kind)
		require.True(t, drilled.OK)
		require.Equal(t, 1, chainCount(t, p.Repo))
	}
}

// These read the newest chain. It becomes an old one while they do.
func TestALongReaderOfTheNewestChainIsProtectedOrToldOfPrune(t *testing.T) {
	type reader func(t *testing.T, p *restoretest.Pair, place *interrupted) error
	for name, read := range map[string]reader{
		"recover": func(t *testing.T, _ *restoretest.Pair, place *interrupted) error {
			_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: place, Stdout: io.Discard})
			return err
		},
		"a new standby": func(_ *testing.T, p *restoretest.Pair, place *interrupted) error {
			_, err := p.Watch(func(o *standby.WatchOptions) { o.Source = place })
			return err
		},
		"diff": func(t *testing.T, p *restoretest.Pair, place *interrupted) error {
			other := filepath.Join(t.TempDir(), "Data.fs")
			require.NoError(t, os.WriteFile(other, []byte("FS30"), 0o644))
			a, err := diff.OpenFileSide(t.Context(), other)
			require.NoError(t, err)
			defer a.Close()
			b, err := diff.OpenRepository(t.Context(), place)
			require.NoError(t, err)
			defer b.Close()
			_, err = diff.Compare(t.Context(), diff.Options{A: a, B: b})
			return err
		},
	} {
		for _, readOnly := range []bool{false, true} {
			t.Run(name, restoretest.Simulated(func(t *testing.T) {
				p := restoretest.NewPair(t)
				p.Step(3, restoretest.Uncompressed)
				err := read(t, p, &interrupted{Dir: p.Repo, kind: ".fs", readOnly: readOnly, do: func() {
					time.Sleep(10 * time.Second)
					p.Step(1, restoretest.Uncompressed, restoretest.AsFull)
					keepNewest(t, p.Repo, false)
				}})
				if readOnly {
					require.ErrorContains(t, err, "prune or repozo -k removed")
					require.NoError(t, read(t, p, &interrupted{Dir: p.Repo, do: func() {}}), "the next run")
					return
				}
				require.NoError(t, err)
				keepNewest(t, p.Repo, false)
				require.Equal(t, 1, chainCount(t, p.Repo))
			}))
		}
	}
}

func TestARejoinIsProtectedOrToldOfPrune(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		restoretest.Simulate(t, func(t *testing.T) {
			f := restoretest.FollowingWith(t, "none").FailOver(2)
			f.Continue(2, restoretest.Uncompressed)
			_, err := f.Rejoin(func(o *rejoin.Options) {
				o.Source = &interrupted{Dir: f.Shipped, kind: ".deltafs", readOnly: readOnly, do: func() {
					time.Sleep(10 * time.Second)
					f.Continue(1, restoretest.Uncompressed, restoretest.AsFull)
					keepNewest(t, f.Shipped, false)
				}}
			})
			if readOnly {
				require.ErrorContains(t, err, "prune")
			} else {
				require.NoError(t, err)
			}
		})
	}
}
