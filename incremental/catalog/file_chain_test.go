package catalog_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

func TestTheChainOfADataFS(t *testing.T) {
	t.Parallel()
	p := restoretest.NewPair(t)
	keep := func(p *restoretest.Pair) string {
		path := filepath.Join(t.TempDir(), "Data.fs")
		require.NoError(t, os.WriteFile(path, restoretest.Read(t, p.G.Path()), 0o600))
		return path
	}
	foreign := func(later time.Duration, isPacked bool) string {
		other := restoretest.NewPair(t)
		other.Forward(later + time.Millisecond)
		other.Grow(20)
		if isPacked {
			other.PackMaster()
		}
		other.Forward(time.Minute)
		other.Grow(2)
		return keep(other)
	}
	chainOf := func(path string) (repository.Stamp, error) {
		c, err := catalog.Read(t.Context(), p.Repo, catalog.Options{})
		require.NoError(t, err)
		file, closer, err := filestorage.Open(path)
		require.NoError(t, err)
		defer closer.Close()
		size, err := file.Size()
		require.NoError(t, err)
		chain, err := c.ChainOf(t.Context(), file, size)
		return chain.Stamp, err
	}

	p.Grow(5)
	withinFull := keep(p)
	p.Grow(5)
	first := repository.StampOf(p.Backup().File)
	p.Step(10)
	ofFirst := keep(p)
	p.Step(10)
	p.PackMaster()
	second := repository.StampOf(p.Step(1, restoretest.AsFull).File)
	p.Grow(10)
	ahead := keep(p)
	p.PackMaster()
	p.Grow(1)
	packedSince := keep(p)

	for path, want := range map[string]repository.Stamp{withinFull: first, ofFirst: first, ahead: second,
		packedSince: second} {
		got, err := chainOf(path)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for i, path := range []string{foreign(0, false), foreign(time.Hour, false), foreign(-time.Hour, false),
		foreign(0, true), foreign(-time.Hour, true)} {
		_, err := chainOf(path)
		require.ErrorIs(t, err, fault.Diverged, i)
	}

	_, err := retention.Prune(t.Context(), p.Repo, retention.Options{Keep: retention.Keep{Last: 1}})
	require.NoError(t, err)
	got, err := chainOf(ofFirst)
	require.NoError(t, err)
	require.Equal(t, second, got, "its own chain is gone")
}

func TestASearchForBlobsReadsOnlyTheListsThatItNeeds(t *testing.T) {
	t.Parallel()
	p := restoretest.NewPair(t)
	var blobs []blob.Blob
	for oid := range filestorage.OID(5) {
		blobs = append(blobs, blob.Blob{ID: blob.ID{OID: oid + 1, TID: p.CommitBlobs(oid + 1)}})
		p.Backup(p.BackingUpBlobs)
	}
	c, err := catalog.Read(t.Context(), p.Repo, catalog.Options{})
	require.NoError(t, err)
	chain := c.Newest().Increments

	var read []repository.Increment
	search := c.SearchBlobs(chain, func(_ context.Context, lists []repository.Increment, blobs []blob.Blob) error {
		read = append(read, lists...)
		for i := range blobs {
			blobs[i].State = blob.Stored
		}
		return nil
	})
	require.NoError(t, search.Describe(t.Context(), []blob.Blob{blobs[1], blobs[3]}))
	require.Equal(t, []repository.Increment{chain[1], chain[3]}, read)

	require.NoError(t, c.DescribeBlobs(t.Context(), chain, blobs))
	for _, b := range blobs {
		require.EqualValues(t, len(restoretest.BlobContent(b.ID)), b.Size)
	}
}
