package incremental

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/testing/testkit"
)

// withUnloggedFull returns a repository whose log ends with a delta without transactions, and the stamp of a full
// backup that died just before its entry. Both end at the same position.
func withUnloggedFull(t *testing.T) (*blobWorld, string) {
	w := newBlobWorld(t)
	w.grow(2)
	w.commit(5)
	w.backup()
	require.Zero(t, w.backup(w.blobs).Transactions)
	incs := incrementsOf(t, w.repo)
	require.True(t, incs[len(incs)-1].Empty())
	require.True(t, w.dieAt("named", 1, full, w.blobs))
	return w, string(repository.StampOf(repozoFiles(t, w.repo)[0]))
}

func TestAnUnloggedFullIsNotTakenForTheChainOfTheLog(t *testing.T) {
	w, _ := withUnloggedFull(t)
	w.commit(6)
	w.backup(w.blobs)
	w.whole()
	w.complete()
	repozoKnowsAll(t, w.repo)
}

// The release with the log's first format continued the log's chain then, and listed its deltas in the other .dat.
func TestAnUnloggedFullDoesNotHideTheDeltasThatItsDatLists(t *testing.T) {
	w, stamp := withUnloggedFull(t)
	unlogged := map[string]string{}
	for name := range contents(t, w.repo) {
		if string(repository.StampOf(name)) == stamp {
			content, err := os.ReadFile(w.repo.Path(name))
			require.NoError(t, err)
			unlogged[name] = string(content)
			require.NoError(t, os.Remove(w.repo.Path(name)))
		}
	}
	w.commit(6)
	w.backup(w.blobs)
	incs := incrementsOf(t, w.repo)
	unlogged[stamp+layout.DatExt] += incs[len(incs)-1].DatLine().String()
	for name, content := range unlogged {
		writeFile(t, w.repo.Path(name), content)
	}
	testkit.RequireSame(t, w.committed(), lastChain(t, w.repo))

	w.grow(1)
	require.Equal(t, "full", w.backup(w.blobs).Action)
	require.Len(t, incrementsOf(t, w.repo), len(incs)+1, "the older full backup gets no entry after the delta")
	w.whole()
	_, err := retention.Prune(t.Context(), w.repo, retention.Options{Local: w.repo, Keep: retention.Keep{Last: 2}})
	require.NoError(t, err)
	w.whole()
	w.complete()
	require.Len(t, incrementsOf(t, w.repo), len(incs)+1)
}
