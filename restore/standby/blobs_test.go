package standby_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// followingBlobs returns a pair whose standby has applied a full and a delta with blobs.
func followingBlobs(t *testing.T) *restoretest.Pair {
	t.Helper()
	p := restoretest.NewPair(t)
	p.StepBlobs(5001, 5002)
	p.StepBlobs(5002, 5003)
	_, err := p.Watch(p.WithBlobs)
	require.NoError(t, err)
	p.RequireCurrent()
	p.RequireBlobs()
	require.Len(t, p.NamedBlobs(), 4)
	return p
}

func (d *deeds) blobFile(oid filestorage.OID, tid filestorage.TID) string {
	return filepath.Join(d.Blobs(), filestorage.Bushy.Path(oid, tid))
}

func TestAStandbyHasTheBlobsThatItsDataFsNames(t *testing.T) {
	for _, layout := range []filestorage.BlobLayout{filestorage.Bushy, filestorage.Lawn} {
		t.Run(string(layout), func(t *testing.T) {
			p := restoretest.NewPair(t)
			require.NoError(t, filestorage.MakeBlobDir(p.Blobs(), layout))
			p.StepBlobs(5001, 1<<40)
			_, err := p.Watch(p.WithBlobs)
			require.NoError(t, err)
			p.RequireBlobs()
			p.StepBlobs(5001, 5003)
			p.Step(1, p.BackingUpBlobs)
			p.StepBlobs(5004)
			_, err = p.Watch() // the state has the directory
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireBlobs()
			require.Len(t, p.NamedBlobs(), 5)
			res, err := p.Promote()
			require.NoError(t, err)
			require.Equal(t, &node.Blobs{Directory: p.Blobs(), ID: res.Blobs.ID, Whole: true}, res.Blobs)
			require.Equal(t, &standby.BlobCheck{Found: 5}, res.BlobCheck)
		})
	}
}

// At every point at which a watch dies, the blobs of what is in Data.fs are there, and the next run has the rest.
func TestAWatchThatIsKilledLeavesNoRecordWithoutItsBlob(t *testing.T) {
	delta := func(p *restoretest.Pair) {
		p.StepBlobs(5001, 5002)
		p.StepBlobs(5001, 5002)
	}
	packed := func(p *restoretest.Pair) {
		p.CommitBlobs(5001)
		require.NoError(p.T, p.G.Pack(p.G.LastTID()))
		p.StepBlobs(5007)
	}
	points := []string{"blobs copied", "blobs durable", "blob named", "intended"}
	for row, c := range []struct {
		name   string
		fresh  bool
		do     func(*restoretest.Pair)
		points []string
	}{
		{"in the first full", true, delta, append(points, "swapped", "reached")},
		{"in deltas", false, delta, append(points, "verified", "writing", "appended")},
		{"in a full after a pack", false, packed, append(points, "staged", "swapped")},
	} {
		for _, point := range restoretest.Sample(c.points, 3, row) {
			t.Run(c.name+" at "+point, func(t *testing.T) {
				p := restoretest.NewPair(t)
				if !c.fresh {
					p = followingBlobs(t)
				}
				c.do(p)
				restoretest.Child{Do: "watch", Data: p.Data, Source: string(p.Shipped), Blobs: p.Blobs(), Kill: point,
					Nth: 1}.Killed(t)
				if _, err := os.Stat(p.Data); err == nil {
					p.RequireBlobs()
				}
				_, err := p.Watch(p.WithBlobs)
				require.NoError(t, err)
				p.RequireCurrent()
				p.RequireBlobs()
				left, err := filepath.Glob(filepath.Join(p.Blobs(), "tmp", "*"))
				require.NoError(t, err)
				require.Empty(t, left)
			})
		}
	}
}

func TestBlobsThatAPackRemovesStayForTheirGracePeriod(t *testing.T) {
	d := &deeds{Pair: restoretest.NewPair(t)}
	grace := func(o *standby.WatchOptions) { o.Blobs.Grace = 24 * time.Hour }
	old := d.CommitBlobs(5001, 5002)
	d.Step(1, d.BackingUpBlobs)
	_, err := d.Watch(d.WithBlobs, grace)
	require.NoError(t, err)
	kept := d.CommitBlobs(5001)
	require.NoError(t, d.G.Pack(d.G.LastTID()))
	d.Step(1, d.BackingUpBlobs)
	_, err = d.Watch(grace)
	require.NoError(t, err)
	d.RequireCurrent()
	require.FileExists(t, d.blobFile(5001, old))

	d.Forward(23 * time.Hour)
	_, err = d.Watch(grace)
	require.NoError(t, err)
	require.FileExists(t, d.blobFile(5001, old))
	d.Forward(2 * time.Hour)
	findings := finding.Open(t.Context(), "", d.Shipped)
	require.NoError(t, findings.Add(t.Context(),
		finding.New(finding.DamagedRepository, finding.Recent, d.Shipped.String(), fault.Gap)))
	_, err = d.Watch(grace)
	require.NoError(t, err)
	require.FileExists(t, d.blobFile(5001, old), "the repository may have lost it")
	require.NoError(t, findings.Clear(t.Context(), finding.DamagedRepository, finding.Recent))
	_, err = d.Watch(grace)
	require.NoError(t, err)
	require.NoFileExists(t, d.blobFile(5001, old))
	require.FileExists(t, d.blobFile(5002, old), "its object is current")
	require.FileExists(t, d.blobFile(5001, kept))
	d.RequireBlobs()
	left, err := filepath.Glob(d.Data + ".zodbrepl-packed-*")
	require.NoError(t, err)
	require.Empty(t, left)
}

// A blob is named by its object and its transaction. So a standby removes only what its own Data.fs has named, also
// where the databases of several mount points have their blobs in one directory, with the same oids.
func TestAPackRemovesNoBlobOfAnotherDatabase(t *testing.T) {
	d := &deeds{Pair: followingBlobs(t)}
	old := d.NamedBlobs()[0]
	other := filepath.Join(d.Dir, "other.fs")
	g, err := fixtures.Create(other, fixtures.Options{NoSync: true, Now: d.Now})
	require.NoError(t, err)
	defer g.Close()
	restoretest.CommitBlobs(t, g, d.Blobs(), 5001, 5002, 5003)
	restoretest.CommitBlobs(t, g, d.Blobs(), 5001, 5002)

	d.CommitBlobs(5001, 5002, 5003)
	d.pack()
	d.Step(1, d.BackingUpBlobs)
	for range 2 {
		_, err := d.Watch(func(o *standby.WatchOptions) { o.Blobs.Grace = time.Hour })
		require.NoError(t, err)
		d.Forward(2 * time.Hour)
	}
	require.NoFileExists(t, d.blobFile(old.OID, old.TID))
	restoretest.RequireBlobs(t, other, d.Blobs())
	d.RequireBlobs()
}

func TestABlobThatTheRepositoryLacksStopsItsIncrementOnly(t *testing.T) {
	for _, c := range []struct {
		name   string
		damage func(path string) error
		kind   error
	}{
		{"missing", os.Remove, fault.Gap},
		{"altered", func(path string) error {
			return os.WriteFile(path, []byte("something else"), 0o600)
		}, fault.Corrupt},
		{"cut", func(path string) error { return os.Truncate(path, 3) }, fault.Corrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := followingBlobs(t)
			good := p.StepBlobs(5004)
			tid := p.CommitBlobs(5005)
			p.Step(1, p.BackingUpBlobs)
			path := p.Shipped.Path(blob.Store.Path(5005, tid))
			require.NoError(t, os.Chmod(path, 0o600))
			require.NoError(t, c.damage(path))
			for range 2 { // at first they are one step
				_, err := p.Watch()
				require.ErrorIs(t, err, c.kind)
				require.ErrorContains(t, err, blob.ID{OID: 5005, TID: tid}.String())
				require.NotEmpty(t, fault.Next(err))
			}
			p.RequireBlobs()

			// A watch that stays applies what is before it.
			w := p.Start()
			p.Until("applied what is before", func(st node.State) bool {
				return st.Applied.Boundary.Boundary == good.Boundary.Boundary
			})
			require.NoError(t, w.Stop(t))
			p.RequireBlobs()

			// A promotion goes on without it.
			res, err := p.Promote()
			require.NoError(t, err)
			require.Equal(t, p.Newest().Boundary, res.Boundary.Boundary)
			require.EqualValues(t, 1, res.LackingBlobs)
			require.Empty(t, res.Missing)
		})
	}
}

func TestABlobDirectoryThatIsGivenLaterGetsAllBlobs(t *testing.T) {
	p := restoretest.NewPair(t)
	p.StepBlobs(5001)
	p.StepBlobs(5002)
	res, err := p.Watch()
	require.NoError(t, err)
	require.ErrorIs(t, res.LeftOut, fault.Gap)
	_, err = p.Watch(p.WithBlobs)
	require.NoError(t, err)
	p.RequireBlobs()
	require.True(t, p.State().Blobs.Whole)

	// Other means bring them from now on.
	p.StepBlobs(5003)
	res, err = p.Watch(func(o *standby.WatchOptions) { o.Blobs.None = true })
	require.NoError(t, err)
	require.NoError(t, res.LeftOut)
	require.Nil(t, p.State().Blobs)
}

func TestABlobDirectoryThatIsNotMountedIsNotFilled(t *testing.T) {
	p := followingBlobs(t)
	require.NoError(t, os.RemoveAll(p.Blobs()))
	require.NoError(t, os.Mkdir(p.Blobs(), 0o755))
	p.StepBlobs(5004)
	before := p.StandbyBytes()
	_, err := p.Watch(p.WithBlobs)
	require.ErrorContains(t, err, "is not the blob directory that watch has filled")
	require.Contains(t, fault.Next(err), "mount it")
	require.Equal(t, "blobs-unmounted", p.State().Condition.Name)
	restoretest.RequireSame(t, before, p.StandbyBytes())
	require.Empty(t, restoretest.FileNames(t, p.Blobs()))
	_, err = p.Watch(func(o *standby.WatchOptions) { o.Blobs.None = true })
	require.NoError(t, err)
	_, err = p.Watch(p.WithBlobs)
	require.NoError(t, err)
	p.RequireBlobs()
}

func TestAFullBlobDiskStopsTheWatchAndKeepsDataFs(t *testing.T) {
	p := followingBlobs(t)
	before := p.StandbyBytes()
	p.StepBlobs(5004)
	temp := filepath.Join(p.Blobs(), "tmp")
	require.NoError(t, os.RemoveAll(temp))
	require.NoError(t, os.WriteFile(temp, nil, 0o600)) // no file can be made there
	_, err := p.Watch()
	require.ErrorContains(t, err, p.Blobs())
	require.Contains(t, fault.Next(err), "check the disk")
	require.Equal(t, "failed", p.State().Condition.Name)
	restoretest.RequireSame(t, before, p.StandbyBytes())
	require.NoError(t, os.Remove(temp))
	_, err = p.Watch()
	require.NoError(t, err)
	p.RequireBlobs()
}
