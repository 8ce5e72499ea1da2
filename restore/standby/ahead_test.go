package standby_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

// passed returns a standby with commits that came after a full backup, which it has not received yet.
func passed(t *testing.T) (p *restoretest.Pair, journal string) {
	p = restoretest.Following(t)
	j := p.Journal()
	j.Commit(1)
	p.Backup(restoretest.AsFull)
	p.Grow(2)
	j.Lead()
	journal, end, _ := restoretest.WriteJournal(t, p.Repo, p.G.Path(), p.MasterBlobs(), p.Shipped)
	_, err := p.Watch()
	require.NoError(t, err)
	require.Equal(t, end, p.State().Applied.Boundary.Boundary)
	return p, p.Shipped.Path(journal)
}

func TestCommitsThatHavePassedAFullBackupStay(t *testing.T) {
	for _, point := range []string{"staged", "intended", "swapped", "reached"} {
		for _, holder := range []string{"journal", "delta"} {
			t.Run(point+" "+holder, func(t *testing.T) {
				p, journal := passed(t)
				want := p.StandbyBytes()
				if holder == "delta" {
					p.Backup()
					require.NoError(t, os.Remove(journal))
				}
				p.Ship()
				p.StopAt(t, point)
				restoretest.RequireSame(t, want, p.StandbyBytes())
				_, err := p.Watch()
				require.NoError(t, err)
				restoretest.RequireSame(t, want, p.StandbyBytes())
				p.RequireFreshIndex()

				p.Step(1)
				_, err = p.Watch()
				require.NoError(t, err)
				p.RequireCurrent()
			})
		}
	}
}

func TestCommitsAfterAFullBackupThatOnlyTheStandbyHasAreADivergence(t *testing.T) {
	p, journal := passed(t)
	want := p.StandbyBytes()
	require.NoError(t, os.Remove(journal))
	p.Ship()
	_, err := p.Watch()
	require.ErrorIs(t, err, fault.Diverged)
	restoretest.RequireSame(t, want, p.StandbyBytes())
}
