package standby_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

// commitLate commits as a server does whose clock is behind the last transaction: it takes the next tid.
func commitLate(t *testing.T, data string, contents ...string) {
	past := func() time.Time { return time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC) }
	g, err := fixtures.Open(data, fixtures.Options{Now: past})
	require.NoError(t, err)
	for _, content := range contents {
		_, err = g.Commit("editor", "/site/edit", fixtures.Record{OID: 1, Data: []byte(content)})
		require.NoError(t, err)
	}
	require.NoError(t, g.Close())
}

// diesBeforeLateCommits returns a standby whose watch has died before it wrote two such commits of its master.
func diesBeforeLateCommits(t *testing.T, from string) (p *restoretest.Pair, master []byte) {
	p = restoretest.Following(t)
	require.NoError(t, p.G.Close())
	commitLate(t, p.G.Path(), "from the master", "and another one")
	if from == "a delta" {
		p.Step(0)
	} else {
		p.Journal()
	}
	p.Kill("watch", "intended", 1)
	if from == "a journal that a delta has replaced" {
		p.Step(0)
		require.NoError(t, os.RemoveAll(p.Shipped.Path("journal")))
	}
	return p, restoretest.Read(t, p.G.Path())
}

var sourcesOfAStep = []string{"a delta", "a journal", "a journal that a delta has replaced"}

func TestACommitOfAServerWithTheTidAndLengthOfTheMastersIsNotCutOff(t *testing.T) {
	for _, from := range sourcesOfAStep {
		for _, contents := range [][]string{{"on the standby!"}, {"from the master", "and a wrong one"}} {
			p, master := diesBeforeLateCommits(t, from)
			commitLate(t, p.Data, contents...)
			tids := restoretest.TIDs(t, p.Data)
			require.Equal(t, restoretest.TIDs(t, p.G.Path())[:len(tids)], tids)
			require.Equal(t, len(contents) == 2, len(p.StandbyBytes()) == len(master))
			before := restoretest.Tree(t, filepath.Dir(p.Data))
			_, err := p.Watch()
			require.ErrorIs(t, err, fault.Diverged, from)
			require.ErrorContains(t, err, "zodbrepl did not apply")
			p.RequireUntouched(before)
		}
	}
}

func TestSuchCommitsOfTheMasterAreAppliedAgainAlsoWithAHole(t *testing.T) {
	for _, from := range sourcesOfAStep {
		p, master := diesBeforeLateCommits(t, from)
		torn := clone(master)
		clear(torn[len(torn)-16 : len(torn)-8])
		require.NoError(t, os.WriteFile(p.Data, torn, 0o644))
		_, err := p.Watch()
		require.NoError(t, err, from)
		restoretest.RequireSame(t, master, p.StandbyBytes())
		require.NoFileExists(t, p.Data+".tr0")
	}
}

func TestWhatMayBeACommitOfAServerIsKeptWhenTheSourceIsLost(t *testing.T) {
	for _, from := range sourcesOfAStep {
		for _, isOwn := range []bool{false, true} {
			p, master := diesBeforeLateCommits(t, from)
			old := p.StandbyBytes()
			if isOwn {
				require.NoError(t, os.WriteFile(p.Data, master, 0o644))
			} else {
				commitLate(t, p.Data, "on the standby!")
			}
			tail := p.StandbyBytes()[len(old):]
			require.NoError(t, os.RemoveAll(string(p.Shipped)))
			_, err := p.Promote()
			require.NoError(t, err, from)
			restoretest.RequireSame(t, old, p.StandbyBytes())
			restoretest.RequireSame(t, tail, restoretest.Read(t, p.Data+".tr0")) // also the master's: the last copy
		}
	}
}
