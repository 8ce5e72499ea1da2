package diff_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/restore/restoretest"
)

// Two histories may have equal headers but different data; the proofs at the end differ then.
func TestDiffReadsDataWhereAProofDoesNotHold(t *testing.T) {
	for _, how := range []struct{ later, packed bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		v := restoretest.NewVault(t)
		v.Commit(3)
		v.Backup()
		v.Commit(1)
		if how.packed {
			require.NoError(t, v.G.Pack(v.G.LastTID()))
		}
		before := lastBoundary(t, v.G)
		altered := filepath.Join(t.TempDir(), "Data.fs")
		b := v.Bytes()
		b[len(b)-8-42-1] ^= 1 // of the last record's data
		require.NoError(t, os.WriteFile(altered, b, 0o644))
		other := backend.Dir(t.TempDir())
		require.NoError(t, os.CopyFS(string(other), os.DirFS(string(v.Repo))))
		last := v.G.LastTID()
		v.Backup()
		g, err := fixtures.Open(altered, fixtures.Options{NoSync: true, Now: v.Now})
		require.NoError(t, err)
		defer g.Close()
		only := 0
		if how.later {
			v.Tick()
			_, err = g.CommitRandom(v.Rng, 4, 300)
			require.NoError(t, err)
			only = 1
		}
		v.BackupOf(altered, func(o *incremental.BackupOptions) { o.Repository, o.Adopt = other, true })
		for _, c := range []struct{ name, a, b string }{
			{"two files", v.G.Path(), altered},
			{"a repository and a file", string(v.Repo), altered},
			{"a file and a repository", v.G.Path(), string(other)},
			{"two repositories", string(v.Repo), string(other)},
		} {
			for _, turned := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, turned %v, %+v", c.name, turned, how), func(t *testing.T) {
					side := "b"
					if turned {
						c.a, c.b, side = c.b, c.a, "a"
					}
					got, err := compare(t, c.a, c.b)
					require.NoError(t, err)
					require.False(t, got.Same)
					require.EqualValues(t, 1, got.Altered)
					require.Equal(t, before, got.Common.Position)
					require.Zero(t, got.Packed)
					require.Equal(t, last, got.LastCommon)
					require.Len(t, got.tids(side), only)
				})
			}
		}
	}
}

// lastBoundary returns the boundary at which the last transaction begins.
func lastBoundary(t *testing.T, g *fixtures.Grower) int64 {
	f, c, err := filestorage.Open(g.Path())
	require.NoError(t, err)
	defer c.Close()
	txn, ok, err := f.LastBefore(g.Size())
	require.NoError(t, err)
	require.True(t, ok)
	return txn.Pos
}
