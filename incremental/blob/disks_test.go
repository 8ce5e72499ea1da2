package blob

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

func TestBlobsMoveToAnotherFileSystem(t *testing.T) {
	from, to := filled(t, filestorage.Bushy, manyOIDs...), openTree(t, testkit.OtherDisk(t), filestorage.Bushy)
	moved, err := from.MoveTo(t.Context(), to, Each(blobsOf(manyOIDs...)))
	require.NoError(t, err)
	require.EqualValues(t, len(manyOIDs), moved)
	requireWhole(t, to, blobsOf(manyOIDs...))
	require.Empty(t, files(t, from))
}

// A site may have spread its blobs over disks.
func TestBlobsGoThroughLinksToTheirDisks(t *testing.T) {
	for name, disk := range map[string]string{"the same": t.TempDir(), "another": testkit.OtherDisk(t)} {
		t.Run(name, func(t *testing.T) {
			tree, blobs := openTree(t, t.TempDir(), filestorage.Bushy), blobsOf(manyOIDs...)
			there := filepath.Dir(tree.Path(blobs[2].ID))
			require.NoError(t, os.MkdirAll(filepath.Dir(there), 0o755))
			require.NoError(t, os.Symlink(disk, there))
			_, err := collect(tree.Put(t.Context(), Each(blobs), filled(t, Store, manyOIDs...), Options{}))
			require.NoError(t, err)
			requireWhole(t, tree, blobs)
			require.Len(t, files(t, tree), len(blobs), "a link, and nothing unfinished")
			linked, err := os.ReadDir(disk)
			require.NoError(t, err)
			require.Len(t, linked, 1)
			fi, err := linked[0].Info()
			require.NoError(t, err)
			require.Equal(t, tree.fileMode(), fi.Mode())
		})
	}
}

// The child of this test is killed while it copies a blob to another disk.
func TestAPutThatIsKilledLeavesNothingOnAnotherDisk(t *testing.T) {
	const child = "ZODBREPL_TREE"
	blobs, source := blobsOf(1, 2), filled(t, Store, 1, 2)
	if dir := os.Getenv(child); dir != "" {
		ctx := crashpoint.With(t.Context(), func(point string) {
			if point == "blob carried" {
				_ = unix.Kill(os.Getpid(), unix.SIGKILL)
				select {}
			}
		})
		_, _ = collect(openTree(t, dir, filestorage.Bushy).Put(ctx, Each(blobs), source, Options{}))
		return
	}
	tree, disk := openTree(t, t.TempDir(), filestorage.Bushy), testkit.OtherDisk(t)
	there := filepath.Dir(tree.Path(blobs[0].ID))
	require.NoError(t, os.MkdirAll(filepath.Dir(there), 0o755))
	require.NoError(t, os.Symlink(disk, there))
	killed := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	killed.Env = append(os.Environ(), child+"="+tree.root.Name(), "TMPDIR="+t.TempDir())
	require.ErrorContains(t, killed.Run(), "killed")
	left, err := os.ReadDir(disk)
	require.NoError(t, err)
	require.Len(t, left, 1)
	require.Regexp(t, ours(), left[0].Name())

	_, err = collect(tree.Put(t.Context(), Each(blobs[1:]), source, Options{})) // the other may not be wanted any more
	require.NoError(t, err)
	left, err = os.ReadDir(disk)
	require.NoError(t, err)
	require.Empty(t, left)
	_, err = collect(tree.Put(t.Context(), Each(blobs), source, Options{}))
	require.NoError(t, err)
	requireWhole(t, tree, blobs)
}
