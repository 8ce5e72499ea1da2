package repair_test

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
)

// twoChains returns a site with blobs whose repository was copied to Shipped.
func twoChains(t *testing.T) site {
	s := site{restoretest.NewPair(t), t}
	s.StepBlobs(901)
	s.StepBlobs(902)
	s.Step(2, restoretest.AsFull, s.BackingUpBlobs)
	s.StepBlobs(903)
	s.StepBlobs(904)
	return s
}

// stored returns the contents of the files of a repository that hold its history.
func stored(t *testing.T, repo backend.Dir) map[string]string {
	files := restoretest.Tree(t, string(repo))
	maps.DeleteFunc(files, func(name, _ string) bool {
		return strings.HasPrefix(name, "hints/") || strings.HasPrefix(name, "findings/") ||
			strings.HasPrefix(name, "damaged/")
	})
	for name, content := range files {
		_, files[name], _ = strings.Cut(content, " ")
	}
	return files
}

func (s site) repairRepository(dryRun bool) (repair.Result, error) {
	return repair.Repository(s.t.Context(),
		repair.RepositoryOptions{Place: s.Repo, Local: s.Repo, From: s.Shipped, DryRun: dryRun})
}

func TestEveryFileOfARepositoryIsRestored(t *testing.T) {
	s := twoChains(t)
	good := stored(t, s.Repo)
	for name := range good {
		for how, damage := range map[string]func(string){
			"flipped": func(path string) { flip(t, path) },
			"zeroed":  func(path string) { os.Remove(path); os.WriteFile(path, make([]byte, 100), 0o640) },
			"removed": func(path string) { os.Remove(path) },
		} {
			damage(s.Repo.Path(name))
			damaged := stored(t, s.Repo)
			res, err := s.repairRepository(true)
			require.NoError(t, err, "%s %s", name, how)
			require.Equal(t, []string{name}, res.Files, how)
			require.Equal(t, damaged, stored(t, s.Repo))
			res, err = s.repairRepository(false)
			require.NoError(t, err, "%s %s", name, how)
			require.Equal(t, []string{name}, res.Files, how)
			require.Equal(t, good, stored(t, s.Repo))
		}
	}
}

func TestARepairClearsTheFindingOnlyIfNothingIsLeft(t *testing.T) {
	s := twoChains(t)
	deltas := s.files(s.Repo, "*.deltafsz")
	other := s.Shipped.Path(filepath.Base(deltas[0]))
	good := restoretest.Read(t, other)
	flip(t, deltas[0])
	flip(t, deltas[1])
	require.NoError(t, os.WriteFile(other, good[:len(good)-1], 0o640))
	damaged := restoretest.Read(t, deltas[0])
	_, err := verify.Repository(t.Context(), s.Repo, verify.Options{Record: true})
	require.Error(t, err)

	res, err := s.repairRepository(false)
	require.ErrorIs(t, err, fault.Corrupt)
	require.Equal(t, []string{filepath.Base(deltas[1])}, res.Files)
	require.Equal(t, damaged, restoretest.Read(t, deltas[0]))
	require.NotEmpty(t, finding.Open(t.Context(), "", s.Repo).All())

	require.NoError(t, os.WriteFile(other, good, 0o640))
	_, err = s.repairRepository(false)
	require.NoError(t, err)
	require.Empty(t, finding.Open(t.Context(), "", s.Repo).All())
}

func TestATargetDoesNotGetWhatItNeverHad(t *testing.T) {
	s := twoChains(t)
	s.prune(s.Repo)
	require.NoError(t, os.RemoveAll(s.Repo.Path("pruned"))) // as a target that began with the second chain
	res, err := s.repairRepository(false)
	require.NoError(t, err)
	require.Empty(t, res.Files)
}

func TestADamagedLastEntryIsNotTakenFromAnotherHistory(t *testing.T) {
	s := twoChains(t)
	_, err := s.Watch(s.WithBlobs)
	require.NoError(t, err)
	_, err = s.Promote()
	require.NoError(t, err)
	s.Grow(1)
	s.Backup(s.BackingUpBlobs) // of the stale master: it has the number of the entry that closes the epoch
	for _, name := range s.files(s.Shipped, "log/00002-*") {
		require.NoError(t, os.Remove(name))
	}
	closing := s.Shipped.Path("log/00001-0000000006")
	require.NoError(t, os.WriteFile(closing, make([]byte, 100), 0o640))
	res, err := repair.Repository(t.Context(), repair.RepositoryOptions{Place: s.Shipped, From: s.Repo})
	require.ErrorIs(t, err, fault.Corrupt)
	require.Empty(t, res.Files)
	require.Equal(t, make([]byte, 100), restoretest.Read(t, closing))
}

func TestTheRepairOfARepositoryIsKilledAndFinished(t *testing.T) {
	for _, point := range []string{"file copied", "file kept", "file replaced"} {
		for nth := 1; nth <= 3; nth++ {
			s := twoChains(t)
			good := stored(t, s.Repo)
			for _, pattern := range []string{"log/*2", "*.fsz", "blobs/*/0*"} {
				flip(t, s.files(s.Repo, pattern)[0])
			}
			restoretest.Child{Do: "repair repository", Repository: string(s.Repo), Source: string(s.Shipped),
				Kill: point, Nth: nth}.Killed(t)
			_, err := s.repairRepository(false)
			require.NoError(t, err)
			require.Equal(t, good, stored(t, s.Repo))
		}
	}
}

func TestALastEntryThatReadsWellInBothCopiesIsNotGuessed(t *testing.T) {
	s := twoChains(t)
	last := s.Shipped.Path("log/00001-0000000005")
	changed := restoretest.ReplaceOnce(t, restoretest.Read(t, last), `"host": "`, `"host": "x`)
	require.NoError(t, os.WriteFile(last, changed, 0o640))
	require.NoError(t, os.RemoveAll(s.Shipped.Path("hints")))
	res, err := repair.Repository(t.Context(), repair.RepositoryOptions{Place: s.Shipped, From: s.Repo})
	require.ErrorContains(t, err, "nothing shows which is damaged")
	require.Empty(t, res.Files)
	res, err = s.repairRepository(false)
	require.NoError(t, err, "the master knows its own entry")
	require.Empty(t, res.Files)
}
