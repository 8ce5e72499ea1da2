package catalog_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// failedOver is a repository in which the new master has made two chains, and repozo others after them.
type failedOver struct {
	repo   backend.Dir
	full   repository.Increment // the last one of the log
	repozo []string             // the full backups
	now    time.Time
}

// failOver makes a chain of repozo for each word: of the "new" master, of it after it has "packed" all of the last
// chain of the log away, of it with a clock that is "ahead", of the "stale" master, or of the state "before".
func failOver(t *testing.T, words string) (f failedOver) {
	p, blobs := restoretest.Following(t), t.TempDir()
	_, err := p.Promote()
	require.NoError(t, err)
	before := restoretest.Read(t, p.Data)
	promoted, err := fixtures.Open(p.Data, fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(t, err)
	defer promoted.Close()
	for _, oid := range []filestorage.OID{1000, 1001} {
		p.Forward(time.Hour)
		restoretest.CommitBlobs(t, promoted, blobs, oid)
		o := incremental.BackupOptions{Data: p.Data, Repository: p.Shipped, Now: p.Now, Full: true}
		o.Blobs.Directory = blobs
		_, err = node.Backup(t.Context(), o)
		require.NoError(t, err)
	}
	c, err := catalog.Read(t.Context(), p.Shipped, catalog.Options{})
	require.NoError(t, err)
	f.repo, f.full = p.Shipped, c.Newest().Increments[0]
	for word := range strings.FieldsSeq(words) {
		at, writer := p.Forward(time.Hour), promoted
		if word == "stale" {
			writer = p.G
		}
		if tid := restoretest.CommitBlobs(t, writer, blobs, 1001); word == "packed" {
			require.NoError(t, writer.Pack(tid))
		}
		data := restoretest.Read(t, writer.Path())
		switch word {
		case "before":
			data = before
		case "ahead":
			at = at.AddDate(50, 0, 0)
		}
		fullOfRepozo(t, f.repo, at, data)
		f.repozo = append(f.repozo, string(repository.StampAt(at))+".fs")
	}
	f.now = p.Now()
	return f
}

func (f failedOver) copy(t *testing.T) backend.Dir {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(string(f.repo))))
	return backend.Dir(dir)
}

func (f failedOver) prune(t *testing.T, place backend.Place, o retention.Options) error {
	o.IgnoreStandbys, o.Now = true, func() time.Time { return f.now }
	_, err := retention.Prune(t.Context(), place, o)
	return err
}

func recovered(t *testing.T, repo backend.Dir) []byte {
	var got bytes.Buffer
	_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: repo, Stdout: &got,
		Blobs: restore.BlobOptions{None: true}})
	require.NoError(t, err)
	return got.Bytes()
}

// sealedFulls cannot decrypt the full backups of repozo.
type sealedFulls struct{ backend.Dir }

func (s sealedFulls) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasSuffix(name, ".fs") {
		return nil, backend.ErrSealed
	}
	return s.Dir.Open(ctx, name)
}

var keepOne = retention.Options{Keep: retention.Keep{Last: 1}}

func TestARecoveryGivesTheSameAfterAnyRemoval(t *testing.T) {
	for _, words := range []string{"new stale", "new before", "stale new", "new stale new stale stale", "packed",
		"packed stale", "ahead new stale", "new stale ahead", "stale before"} {
		f := failOver(t, words)
		want := recovered(t, f.repo)
		for name, remove := range map[string]func(*testing.T, backend.Dir) error{
			"prune": func(t *testing.T, dir backend.Dir) error { return f.prune(t, dir, keepOne) },
			"prune of all that it can": func(t *testing.T, dir backend.Dir) error {
				return f.prune(t, dir, retention.Options{Keep: retention.Keep{Within: retention.Age{Minutes: 1}},
					CutChains: true, Orphans: true, IgnoreDamage: true, Local: dir})
			},
			"prune that cannot decrypt": func(t *testing.T, dir backend.Dir) error {
				_ = f.prune(t, sealedFulls{dir}, keepOne) // it may refuse
				return nil
			},
			"repozo -k": func(t *testing.T, dir backend.Dir) error {
				return retention.RemoveBefore(t.Context(), dir, f.full, slog.New(slog.DiscardHandler), nil)
			},
			"all without an object lock": func(t *testing.T, dir backend.Dir) error {
				needs, err := retention.Needed(t.Context(), dir, f.full.Entry.Name, history.Name{})
				for _, file := range f.repozo {
					for _, name := range []string{file, repository.DatName(repository.StampOf(file))} {
						if !slices.Contains(needs.Files, name) {
							require.NoError(t, os.Remove(dir.Path(name)))
						}
					}
				}
				return err
			},
		} {
			t.Run(words+": "+name, func(t *testing.T) {
				dir := f.copy(t)
				require.NoError(t, remove(t, dir))
				restoretest.RequireSame(t, want, recovered(t, dir))
			})
		}
	}
}

func TestStaleChainsDoNotUseUpWhatAPolicyKeeps(t *testing.T) {
	f := failOver(t, "new new new stale stale stale")
	require.NoError(t, f.prune(t, f.repo, retention.Options{Keep: retention.Keep{Last: 2}}))
	for i, stays := range []bool{false, true, true, false, true, true} {
		_, err := os.Stat(f.repo.Path(f.repozo[i]))
		require.Equal(t, stays, err == nil, i)
	}
}

func TestAFailedReadMakesNoStaleChainTheNewestOfAPrune(t *testing.T) {
	f := failOver(t, "new stale")
	readtest.Each(testkit.Size(23, 1), func(read *readtest.Fault) {
		dir := f.copy(t)
		defer os.RemoveAll(string(dir))
		_ = f.prune(t, read.In(dir), keepOne)
		require.FileExists(t, dir.Path(f.repozo[0]), read.String())
	})
}

func TestAStaleChainHidesNoMissingBlobFromAVerification(t *testing.T) {
	f, blobs := failOver(t, "stale"), t.TempDir()
	restoretest.CommitBlobs(t, restoretest.NewVault(t).G, blobs, 1)
	_, err := verify.Repository(t.Context(), f.repo, verify.Options{Blobs: blobs})
	require.ErrorIs(t, err, fault.Gap)
}
