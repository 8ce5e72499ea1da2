package restore_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func TestARecoveryHasWhatTheJournalBrought(t *testing.T) {
	for name, promoted := range map[string]bool{"behind an increment": false, "behind a promotion": true} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			j := p.Journal()
			j.Commit(1)
			first := j.End()
			j.Commit(2)
			want := p.At[j.End()]
			if promoted {
				_, err := p.Promote()
				require.NoError(t, err)
				p.Grow(1) // too late: it is no part of the history
				_, _, ok := restoretest.WriteJournal(t, p.Repo, p.G.Path(), p.MasterBlobs(), p.Shipped)
				require.True(t, ok)
			}
			out := filepath.Join(t.TempDir(), "Data.fs")
			recoverTo := func(at catalog.Moment) restore.RecoverResult {
				o := restore.RecoverOptions{Source: p.Shipped, Output: out, At: at, DryRun: true}
				told, err := restore.Recover(t.Context(), o)
				require.NoError(t, err)
				o.DryRun = false
				res, err := restore.Recover(t.Context(), o)
				require.NoError(t, err)
				told.DryRun, told.Appended = false, res.Appended
				require.Equal(t, res, told, "the dry run tells what the run does")
				return res
			}
			require.Equal(t, first.LastTID, recoverTo(catalog.MomentAt(first.LastTID)).LastTID)
			res := recoverTo(catalog.Moment{})
			require.True(t, res.Newest)
			got, err := os.ReadFile(out)
			require.NoError(t, err)
			restoretest.RequireSame(t, want, got)
			m, err := restore.FindMoments(t.Context(), p.Shipped, 3)
			require.NoError(t, err)
			require.Equal(t, res.LastTID, m.Newest[0].TID)
		})
	}
}

// The increment is on its way, and commits arrive beside it.
func TestAJournalContinuesTheOneBefore(t *testing.T) {
	for _, arrived := range []bool{false, true} {
		p := restoretest.Following(t)
		j := p.Journal()
		j.Commit(2)
		p.Backup()
		p.Grow(2)
		j.Lead()
		want, err := os.ReadFile(p.G.Path())
		require.NoError(t, err)
		recovered := func() {
			t.Helper()
			out := filepath.Join(t.TempDir(), "Data.fs")
			_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: p.Shipped, Output: out})
			require.NoError(t, err)
			got, err := os.ReadFile(out)
			require.NoError(t, err)
			restoretest.RequireSame(t, want, got)
		}
		recovered()
		_, err = p.Watch()
		require.NoError(t, err)
		restoretest.RequireSame(t, want, p.StandbyBytes())
		if arrived {
			p.Ship()
			recovered()
			_, err = p.Watch()
			require.NoError(t, err)
			restoretest.RequireSame(t, want, p.StandbyBytes())
		}
		f := p.FailOver(1)
		require.Equal(t, int64(len(want)), f.Common)
		recovered()
		res, err := f.Rejoin()
		require.NoError(t, err)
		require.EqualValues(t, 1, res.Only.Transactions)
		f.Continue(1)
		f.Follow()
	}
}

func TestARecoveryHasTheBlobsThatTheJournalBrought(t *testing.T) {
	p := restoretest.NewPair(t)
	p.StepBlobs(5001)
	j := p.Journal()
	tid := j.CommitBlobs(5001, 5002)
	out := filepath.Join(t.TempDir(), "Data.fs")
	o := restore.RecoverOptions{Source: p.Shipped, Output: out, Blobs: restore.BlobOptions{Directory: out + ".blobs"}}
	o.DryRun = true
	told, err := restore.Recover(t.Context(), o)
	require.NoError(t, err)
	o.DryRun = false
	res, err := restore.Recover(t.Context(), o)
	require.NoError(t, err)
	require.EqualValues(t, 3, res.Blobs)
	require.Equal(t, res.Blobs, told.Blobs)
	restoretest.RequireBlobs(t, out, o.Blobs.Directory)

	verified := func() error {
		_, err := verify.Repository(t.Context(), p.Shipped, verify.Options{})
		return err
	}
	require.NoError(t, verified())
	path := p.Shipped.Path(blob.Store.Path(5002, tid))
	require.NoError(t, os.Chmod(path, 0o600))
	require.NoError(t, os.WriteFile(path, make([]byte, len(restoretest.BlobContent(blob.ID{OID: 5002, TID: tid}))), 0))
	o.Blobs.Directory += "2"
	_, err = restore.Recover(t.Context(), o)
	require.ErrorIs(t, err, fault.Corrupt, "the journal has its hash")
	require.ErrorIs(t, verified(), fault.Corrupt)
	require.NoError(t, os.Remove(path))
	require.ErrorIs(t, verified(), fault.Gap)
}
