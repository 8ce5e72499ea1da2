package standby_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// At every point at which a watch dies, the blobs of what is in Data.fs are there.
func TestAJournalBringsBlobsBeforeTheirRecords(t *testing.T) {
	for _, point := range restoretest.Sample([]string{"", "blobs copied", "blobs durable", "blob named", "verified",
		"intended", "writing", "appended"}, 3, 0) {
		t.Run("killed at "+point, func(t *testing.T) {
			p := followingBlobs(t)
			j := p.Journal()
			j.CommitBlobs(5001, 5004)
			j.Commit(1)
			j.CommitBlobs(5005)
			if point != "" {
				restoretest.Child{Do: "watch", Data: p.Data, Source: string(p.Shipped), Blobs: p.Blobs(), Kill: point,
					Nth: 1}.Killed(t)
				p.RequireBlobs()
			}
			followLive(t, p, j)
			p.RequireBlobs()
			require.Len(t, p.NamedBlobs(), 7)
			require.Equal(t, &node.Blobs{Directory: p.Blobs(), ID: p.State().Blobs.ID, Whole: true}, p.State().Blobs)
			p.StepBlobs(5001)
			_, err := p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireBlobs()
		})
	}
}

func TestABlobThatAJournalCannotBringComesWithTheIncrement(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing": os.Remove,
		"cut":     func(path string) error { return os.Truncate(path, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			p := followingBlobs(t)
			j := p.Journal()
			tid := j.CommitBlobs(5004)
			path := p.Shipped.Path(blob.Store.Path(5004, tid))
			require.NoError(t, os.Chmod(path, 0o600))
			require.NoError(t, damage(path))
			before := p.StandbyBytes()
			_, err := p.Watch()
			require.Error(t, err, "until then it lacks a transaction")
			restoretest.RequireSame(t, before, p.StandbyBytes())
			require.NoError(t, os.RemoveAll(path))
			p.Step(1, p.BackingUpBlobs)
			_, err = p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireBlobs()
		})
	}
}

// What a journal brings while the blob directory cannot be written is not skipped when it can be again.
func TestAWatchThatCouldNotApplyAFrameAppliesItBeforeTheNext(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := followingBlobs(t)
		w := p.Start()
		j := p.Journal()
		temp := filepath.Join(p.Blobs(), "tmp")
		require.NoError(t, os.RemoveAll(temp))
		require.NoError(t, os.WriteFile(temp, nil, 0o600)) // no file can be made there
		j.CommitBlobs(5004)
		p.Until("cannot write blobs", func(st node.State) bool { return st.Condition.Name == "failed" })
		require.NoError(t, os.Remove(temp))
		j.Commit(1)
		p.Until("applied both", func(st node.State) bool { return st.Applied.Boundary.Boundary == j.End() })
		require.NoError(t, w.Stop(t))
		p.RequireTrue()
		p.RequireBlobs()
	})
}

func TestAPromotionWithTheJournalHasItsBlobs(t *testing.T) {
	p := followingBlobs(t)
	j := p.Journal()
	j.CommitBlobs(5004)
	followLive(t, p, j)
	j.CommitBlobs(5005, 5006)
	res, err := p.Promote()
	require.NoError(t, err)
	require.Equal(t, j.End(), res.Boundary.Boundary)
	require.Zero(t, res.LackingBlobs)
	require.Equal(t, &standby.BlobCheck{Found: 7}, res.BlobCheck)
	p.RequireBlobs()
}
