package catalog_test

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/restore"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// fullOfRepozo stores a Data.fs as repozo does.
func fullOfRepozo(t *testing.T, repo backend.Dir, at time.Time, data []byte) {
	stamp := string(repository.StampAt(at))
	require.NoError(t, os.WriteFile(repo.Path(stamp+".fs"), data, 0o644))
	line := fmt.Appendf(nil, "%s.fs 0 %d %x\n", stamp, len(data), md5.Sum(data))
	require.NoError(t, os.WriteFile(repo.Path(stamp+".dat"), line, 0o644))
}

// requireNewest requires that recover, diff and verify -f take these bytes for the newest state.
func requireNewest(t *testing.T, repo backend.Dir, want []byte) {
	var got bytes.Buffer
	_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: repo, Stdout: &got})
	require.NoError(t, err)
	restoretest.RequireSame(t, want, got.Bytes())
	path := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(path, want, 0o644))

	file, err := diff.OpenFileSide(t.Context(), path)
	require.NoError(t, err)
	defer file.Close()
	stored, err := diff.OpenRepository(t.Context(), repo)
	require.NoError(t, err)
	defer stored.Close()
	differences, err := diff.Compare(t.Context(), diff.Options{A: file, B: stored})
	require.NoError(t, err)
	require.True(t, differences.Same)

	compared, err := scrub.File(t.Context(),
		scrub.FileOptions{Path: path, Options: scrub.Options{Sources: []backend.Source{repo}}})
	require.NoError(t, err)
	defer compared.Close()
	require.NoError(t, compared.Err())
	require.EqualValues(t, len(want), compared.Compared)
}

func TestAllReadersTakeTheNewerChainOfRepozo(t *testing.T) {
	v := restoretest.NewVault(t)
	change(v, 3)
	v.Backup()
	change(v, 3)
	require.NoError(t, v.G.Pack(v.G.LastTID()))
	fullOfRepozo(t, v.Repo, v.Clock.Add(time.Hour), v.Bytes())
	requireNewest(t, v.Repo, v.Bytes())
}

func TestAFullBackupWithoutAnEntryAfterAFailover(t *testing.T) {
	for name, c := range map[string]struct {
		byNewMaster, wins bool
		commits           int
	}{
		"of the stale master is left out":                    {commits: 2},
		"of the state before the failover is an older chain": {},
		"of the new master is the newest chain":              {byNewMaster: true, commits: 2, wins: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			_, err := p.Promote()
			require.NoError(t, err)
			promoted, err := fixtures.Open(p.Data, fixtures.Options{NoSync: true, Now: p.Now})
			require.NoError(t, err)
			defer promoted.Close()
			rng := rand.New(rand.NewPCG(1, 2))
			_, err = promoted.CommitRandom(rng, 2, 100)
			require.NoError(t, err)
			_, err = node.Backup(t.Context(),
				incremental.BackupOptions{Data: p.Data, Repository: p.Shipped, Now: p.Now})
			require.NoError(t, err)
			want, writer := restoretest.Read(t, p.Data), p.G
			if c.byNewMaster {
				writer = promoted
			}
			for range c.commits {
				_, err = writer.CommitRandom(rng, 2, 100)
				require.NoError(t, err)
			}
			full := restoretest.Read(t, writer.Path())
			if fullOfRepozo(t, p.Shipped, p.Forward(time.Hour), full); c.wins {
				want = full
			}
			requireNewest(t, p.Shipped, want)
		})
	}
}

func TestTheMomentJustBeforeAMissingDeltaCanBeRecovered(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	before := v.Bytes()
	v.Commit(2)
	v.Backup()
	delta := v.Increments()[1]
	v.Remove(delta.File)
	first := delta.Entry.Data.FirstTID
	v.RequireAt(first-1, before)
	v.RequireGap(first)
}
