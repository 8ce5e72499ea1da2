package incremental

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

var crashPoints = []string{"stored", "named", "listed", "published"}

// A run that dies at any point, and the next one that dies too, leave what both tools read correctly, and what the
// run after them brings in order without a person.
func TestARunThatDiesAtAnyPointLosesAndDoublesNothing(t *testing.T) {
	for s, scenario := range []struct {
		name  string
		setup func(*world)
		with  []func(*BackupOptions)
		twice bool // die at every point in the second run too
		zstd  bool
	}{
		{"the first full", func(w *world) {}, nil, false, false},
		{"a delta", func(w *world) { w.backup() }, nil, true, false},
		{"the second delta, plain", func(w *world) { w.backup(); w.grow(1); w.backup() },
			[]func(*BackupOptions){plain}, false, false},
		{"a full that is asked for", func(w *world) { w.backup() }, []func(*BackupOptions){full}, false, false},
		{"a full after a pack", func(w *world) { w.backup(); w.grow(1); w.pack() }, nil, false, false},
		{"the adoption of repozo's", func(w *world) { w.backup(); w.grow(1); w.backup(plain); w.byRepozo() }, nil,
			true, false},
		{"the first full with zstd", func(w *world) {}, nil, false, true},
		{"a delta with zstd", func(w *world) { w.backup() }, nil, true, true},
		{"a full after a pack with zstd", func(w *world) { w.backup(); w.grow(1); w.pack() }, nil, false, true},
	} {
		seconds := append([]string{""}, crashPoints...)
		if !scenario.twice {
			seconds = seconds[:2]
		}
		for k, first := range crashPoints {
			for i, second := range seconds {
				// Under -short each scenario dies first at each point once, and the second points take turns.
				if testing.Short() && i != (s+k)%len(seconds) {
					continue
				}
				t.Run(fmt.Sprintf("%s dies when %s, then when %q", scenario.name, first, second), func(t *testing.T) {
					t.Parallel()
					w := newWorld(t)
					w.zstd = scenario.zstd
					w.grow(4)
					scenario.setup(w)
					states := [][]byte{nil}
					if b := lastChain(t, w.repo); b != nil {
						states = [][]byte{b}
					}
					if old, err := os.ReadFile(w.data + ".old"); err == nil {
						states = append(states, old) // a delta of it comes before the full
					}
					w.grow(2)
					states = append(states, w.committed())
					require.True(t, w.dieAt(first, 1, scenario.with...))
					w.isOneOf(states)
					switch i % 3 {
					case 1:
						w.grow(1)
					case 2:
						w.packAndGrowPast()
					}
					states = append(states, w.committed())
					if second != "" {
						w.dieAt(second, 1)
						w.isOneOf(states)
					}
					w.grow(i % 2)
					w.backup()
					w.whole()
					require.Empty(t, names(t, w.repo, ".tmp"))
					require.Empty(t, names(t, w.repo, durable.QuarantineSuffix))
					require.Equal(t, "none", w.backup().Action)
					// Every transaction once: the chains are contiguous, and each is a history that Data.fs had.
					repo, err := repository.Open(t.Context(), w.repo)
					require.NoError(t, err)
					chains, others, err := repo.Chains(t.Context())
					require.NoError(t, err)
					require.Empty(t, repo.Unpublished(t.Context(), chains))
					require.Empty(t, others)
					for _, c := range chains {
						require.Empty(t, c.Problems)
						b := chainBytes(t, repo, c)
						require.True(t, anyPrefix(append(states, w.committed()), b))
					}
				})
			}
		}
	}
}

// A power failure may leave any part of the line that a backup appends to the .dat. repozo recovers all the same.
func TestALineThatIsCutIsWrittenAnew(t *testing.T) {
	for _, dies := range []string{"listed", "published"} {
		for cut := testkit.Size(1, 0); cut < 70; cut += testkit.Size(17, 1) {
			w := newWorld(t)
			w.grow(4)
			w.backup()
			w.grow(1)
			require.True(t, w.dieAt(dies, 1))
			dat := w.repo.Path(names(t, w.repo, layout.DatExt)[0])
			fi, err := os.Stat(dat)
			require.NoError(t, err)
			require.NoError(t, os.Truncate(dat, fi.Size()-int64(cut)))
			testkit.RequireSame(t, w.committed(), repozoRecovers(t, w.repo))
			action := []string{"none", "delta"}[cut%2]
			w.grow(cut % 2)
			require.Equal(t, action, w.backup().Action, "%d bytes are cut", cut)
			w.whole()
			require.Equal(t, "none", w.backup().Action)
		}
	}
}

func anyPrefix(states [][]byte, b []byte) bool {
	for _, s := range states {
		if bytes.HasPrefix(s, b) {
			return true
		}
	}
	return false
}

// isOneOf checks a repository as a run left it that died.
func (w *world) isOneOf(states [][]byte) {
	w.t.Helper()
	was := contents(w.t, w.repo)
	_, err := verify.Repository(w.t.Context(), w.repo, verify.Options{})
	if err != nil {
		require.ErrorIs(w.t, err, fault.Gap)
		require.ErrorContains(w.t, err, "holds no increment")
	}
	ours, theirs := lastChain(w.t, w.repo), repozoRecovers(w.t, w.repo)
	if w.zstd {
		require.Nil(w.t, theirs, "repozo does not see it")
		theirs = ours
	}
	equal := func(b []byte) bool {
		for _, s := range states {
			if bytes.Equal(s, b) {
				return true
			}
		}
		return false
	}
	require.True(w.t, equal(ours), "what zodbrepl reads is a state of a backup")
	require.True(w.t, equal(theirs), "what repozo reads is a state of a backup")
	repozoVerifies(w.t, w.repo)
	require.Equal(w.t, was, contents(w.t, w.repo), "reading changes nothing")
}

func TestADeadRunsTemporaryFilesAreRemovedAndNothingElse(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	dead := []string{"2024-05-06-08-08-12.deltafsz.0123456789abcdef.tmp", "2024-05-06-08-08-12.fs.tmp",
		"2024-05-06-08-08-12.dat.tmp", "2024-05-06-08-08-12.blobs.0123456789abcdef.tmp", "2024-05-06-08-08-12.dat",
		"2024-05-06-08-08-12.blobs", "log/00001-0000000002.0123456789abcdef.new.tmp",
		"zodbrepl.0123456789abcdef.probe.0123456789abcdef.new.tmp"}
	kept := []string{"tmp.tmp", "notes.tmp", "2024-05-06-08-08-12.notes.tmp", "2024-05-05-08-08-12.blobs"}
	for _, name := range append(dead, kept...) {
		writeFile(t, w.repo.Path(name), "left")
	}
	require.Equal(t, "none", w.backup().Action)
	for _, name := range dead {
		require.NoFileExists(t, w.repo.Path(name))
	}
	for _, name := range kept {
		require.FileExists(t, w.repo.Path(name))
	}
	w.grow(1)
	require.Equal(t, "delta", w.backup().Action)
	w.whole()
}
