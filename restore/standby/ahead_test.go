package standby_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// passed returns a standby with commits that came after a full backup, which it has not received yet.
func passed(t *testing.T) (p *restoretest.Pair, journal string) {
	p = restoretest.Following(t)
	j := p.Journal()
	j.Commit(1)
	p.Backup(restoretest.AsFull)
	p.Grow(2)
	p.Enlarge(200 << 10) // beyond the end hash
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

func TestCommitsThatHavePassedAFullBackupKeepTheirBlobs(t *testing.T) {
	p := restoretest.Following(t)
	p.StepBlobs(5001)
	j := p.Journal()
	j.Commit(1)
	p.Backup(restoretest.AsFull, p.BackingUpBlobs)
	p.CommitBlobs(5002)
	j.Lead()
	_, end, _ := restoretest.WriteJournal(t, p.Repo, p.G.Path(), p.MasterBlobs(), p.Shipped)
	for _, next := range []func(){func() {}, p.Ship, func() { p.Step(0, p.BackingUpBlobs) }} {
		next()
		_, err := p.Watch(p.WithBlobs)
		require.NoError(t, err)
		require.Equal(t, end, p.State().Applied.Boundary.Boundary)
		p.RequireBlobs()
	}
}

func TestNoCommitIsCarriedOverFromAnAlteredFile(t *testing.T) {
	p, _ := passed(t)
	want := p.StandbyBytes()
	restoretest.Overwrite(t, p.Data, p.Newest().Position+filestorage.TxnHeaderSize, []byte("?"))
	require.NoError(t, finding.Open(t.Context(), p.Data, nil).
		Add(t.Context(), finding.New(finding.AlteredData, finding.Broad, p.Data, errors.New("a bad sector"))))
	p.Ship()
	_, err := p.Watch()
	require.NoError(t, err)
	restoretest.RequireSame(t, want, p.StandbyBytes())
}

// A backup beside a live backup adds two entries, a delta and the full backup. The live backup begins no journal after
// either, if it notices them late.
func TestCommitsInAJournalFromBeforeAFullBackupAndItsDeltaStay(t *testing.T) {
	for _, holder := range []string{"the same journal", "the journal after a later delta"} {
		t.Run(holder, func(t *testing.T) {
			p := restoretest.Following(t)
			j := p.Journal()
			j.Commit(1)
			p.Backup()
			full := p.Backup(restoretest.AsFull)
			shipped := backend.Dir(t.TempDir())
			require.NoError(t, os.CopyFS(string(shipped), os.DirFS(string(p.Repo))))
			j.Commit(2)
			if holder != "the same journal" {
				p.Backup()
				p.Grow(2)
				j.Lead()
			}
			_, err := p.Watch()
			require.NoError(t, err)
			want := p.StandbyBytes()

			own := p.Repo
			p.Repo = shipped
			p.Ship()
			p.Repo = own
			_, err = p.Watch()
			if holder == "the same journal" {
				require.NoError(t, err)
			} else { // only a watch of one poll reports the delta that is on its way
				require.ErrorContains(t, err, "which is missing")
				require.NotErrorIs(t, err, fault.Diverged)
			}
			require.Equal(t, full.Entry, p.State().Applied.Entry)
			restoretest.RequireSame(t, want, p.StandbyBytes())

			p.Step(1)
			_, err = p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
		})
	}
}

func TestAJournalFromBeforeAnUnrecordedRollbackHidesNoDivergence(t *testing.T) {
	p := restoretest.Following(t)
	earlier := p.StandbyBytes()
	p.Journal().Commit(2)
	p.Step(0)
	_, err := p.Watch()
	require.NoError(t, err)
	want := p.StandbyBytes()

	restoretest.PutBack(p, earlier)
	restoretest.BackupUnrecorded(p)
	p.Ship()
	_, err = p.Watch()
	require.ErrorIs(t, err, fault.Diverged)
	restoretest.RequireSame(t, want, p.StandbyBytes())
}

func TestARecoveryReadsTheJournalFromBeforeAFullBackupAndItsDelta(t *testing.T) {
	p := restoretest.Following(t)
	j := p.Journal()
	j.Commit(1)
	p.Backup()
	p.Backup(restoretest.AsFull)
	j.Commit(2)
	p.Ship()

	output := filepath.Join(t.TempDir(), "Data.fs")
	_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: p.Shipped, Output: output})
	require.NoError(t, err)
	restoretest.RequireSame(t, restoretest.Read(t, p.G.Path()), restoretest.Read(t, output))
}
