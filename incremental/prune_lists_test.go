package incremental

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

// packedChains makes three chains, each with a blob that no other lists.
func packedChains(t *testing.T) (w *blobWorld, incs []repository.Increment, blobs []string) {
	w = newBlobWorld(t)
	w.commit(5002) // it shows that the chains are of one database
	for range 3 {
		id := blob.ID{OID: 5001, TID: w.commit(5001)}
		blobs = append(blobs, w.repo.Path(blob.Store.Path(id.OID, id.TID)))
		require.NoError(t, w.g.Pack(id.TID))
		require.NoError(t, os.RemoveAll(w.data+".old"))
		w.backup(w.blobs)
	}
	return w, incrementsOf(t, w.repo), blobs
}

func TestAListThatCannotBeReadKeepsBlobsAndNoIncrement(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing": os.Remove,
		"cut":     func(path string) error { return os.Truncate(path, 30) },
		"a fifo": func(path string) error {
			return errors.Join(os.Remove(path), unix.Mkfifo(path, 0o644))
		},
	} {
		t.Run(name+", and its chain goes", func(t *testing.T) {
			w, incs, blobs := packedChains(t)
			require.NoError(t, damage(w.repo.Path(incs[0].Entry.Data.Blobs.File)))
			res, err := w.keepLast(1)
			require.NoError(t, err)
			require.Equal(t, []int{1, 1, 0}, removed(res))
			require.NoFileExists(t, w.repo.Path(incs[0].File))
			require.FileExists(t, blobs[0], "another increment may name it")
			require.NoFileExists(t, blobs[1])

			_, err = w.orphans()
			require.NoError(t, err)
			require.NoFileExists(t, blobs[0])
			w.verifies()
		})
		t.Run(name+", and its chain stays", func(t *testing.T) {
			w, incs, blobs := packedChains(t)
			require.NoError(t, damage(w.repo.Path(incs[1].Entry.Data.Blobs.File)))
			for _, prune := range []func() (retention.Result, error){
				func() (retention.Result, error) { return w.keepLast(2) }, w.orphans,
			} {
				_, err := prune()
				require.NoError(t, err)
				require.NoFileExists(t, w.repo.Path(incs[0].File))
				for _, path := range blobs {
					require.FileExists(t, path)
				}
			}
		})
	}
}
