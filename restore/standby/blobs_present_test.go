package standby_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// plantZeros gives the standby a file that has the name and the size of a blob, as a broken rsync may leave it.
func plantZeros(t *testing.T, p *restoretest.Pair, id blob.ID) {
	require.NoError(t, filestorage.MakeBlobDir(p.Blobs(), filestorage.Bushy))
	path := filepath.Join(p.Blobs(), filestorage.Bushy.Path(id.OID, id.TID))
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, make([]byte, len(restoretest.BlobContent(id))), 0o440))
}

func TestAStandbyComparesTheFilesThatItFinds(t *testing.T) {
	for _, situation := range []string{"a new standby", "a new directory", "a new transaction"} {
		t.Run(situation, func(t *testing.T) {
			p := restoretest.NewPair(t)
			p.StepBlobs(5001)
			if situation == "a new transaction" {
				_, err := p.Watch(p.WithBlobs)
				require.NoError(t, err)
			}
			id := blob.ID{OID: 5002, TID: p.CommitBlobs(5002)}
			p.Step(1, p.BackingUpBlobs)
			if situation == "a new directory" {
				_, err := p.Watch(func(o *standby.WatchOptions) { o.Blobs.None = true })
				require.NoError(t, err)
			}

			plantZeros(t, p, id)
			_, err := p.Watch(p.WithBlobs)
			require.NoError(t, err)
			p.RequireBlobs()
		})
	}
}
