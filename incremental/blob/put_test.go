package blob

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

// content returns what the blob of an oid holds; that of oid 2 is empty, and that of oid 3 large.
func content(oid int) []byte {
	switch oid {
	case 2:
		return []byte{}
	case 3:
		return []byte(strings.Repeat("0123456789abcdef", large/16+100))
	}
	return []byte(strings.Repeat("x", oid%1000))
}

func blobsOf(oids ...int) (blobs []Blob) {
	for _, oid := range oids {
		c := content(oid)
		blobs = append(blobs, Blob{ID: ID{filestorage.OID(oid), 7}, Size: int64(len(c)), SHA256: sha256.Sum256(c)})
	}
	return blobs
}

// unread returns the blobs as they are before anybody has read them.
func unread(blobs []Blob) (plain []Blob) {
	for _, b := range blobs {
		plain = append(plain, Blob{ID: b.ID, State: Elsewhere})
	}
	return plain
}

func openTree(t *testing.T, dir string, layout Layout) *Tree {
	t.Helper()
	tree, err := Open(dir, layout)
	require.NoError(t, err)
	t.Cleanup(func() { tree.Close() })
	return tree
}

// filled is a tree that has the blobs of some oids, as ZODB writes them.
func filled(t *testing.T, layout Layout, oids ...int) *Tree {
	t.Helper()
	tree := openTree(t, t.TempDir(), layout)
	for _, b := range blobsOf(oids...) {
		path := tree.Path(b.ID)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, content(int(b.OID)), 0o444))
	}
	return tree
}

// files returns the names of all files in a tree.
func files(t *testing.T, tree *Tree) (names []string) {
	t.Helper()
	root := tree.root.Name()
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, strings.TrimPrefix(path, root+"/"))
		}
		return err
	}))
	return names
}

func requireWhole(t *testing.T, tree *Tree, blobs []Blob) {
	t.Helper()
	for _, b := range blobs {
		require.NoError(t, Check(t.Context(), tree, b))
	}
}

var manyOIDs = []int{1, 2, 3, 255, 256, 257, 0x1_0000_0001}

func TestBlobsGoFromOneLayoutToAnother(t *testing.T) {
	blobs := blobsOf(manyOIDs...)
	for _, from := range []Layout{filestorage.Bushy, filestorage.Lawn, Store} {
		source := filled(t, from, manyOIDs...)
		for _, to := range []Layout{filestorage.Bushy, filestorage.Lawn, Store} {
			tree := openTree(t, t.TempDir(), to)
			got, err := collect(tree.Put(t.Context(), Each(unread(blobs)), source, Options{}))
			require.NoError(t, err)
			require.Equal(t, blobs, got)
			requireWhole(t, tree, blobs)
			require.Len(t, files(t, tree), len(blobs), "nothing else is left")
		}
	}
}

func TestTheStoreHasABlobUnderTheLastDigitsOfItsObject(t *testing.T) {
	require.Equal(t, "blobs/cd/00000001000abbcd.0000000000000007", Store.Path(0x1000abbcd, 7))
}

func TestNobodyMayWriteToABlob(t *testing.T) {
	for _, c := range []struct {
		layout    Layout
		dir, want fs.FileMode
	}{
		{filestorage.Bushy, 0o755, 0o444},
		{filestorage.Bushy, 0o750, 0o440},
		{filestorage.Lawn, 0o700, 0o400},
		{Store, 0o755, 0o440},
	} {
		dir := t.TempDir()
		require.NoError(t, os.Chmod(dir, c.dir))
		if testkit.IsRoot(t) {
			require.NoError(t, os.Chown(dir, 12345, 54321))
		}
		tree := openTree(t, dir, c.layout)
		old := syscall.Umask(0o077)
		_, err := collect(tree.Put(t.Context(), Each(blobsOf(1)), filled(t, Store, 1), Options{}))
		syscall.Umask(old)
		require.NoError(t, err)
		path := tree.Path(blobsOf(1)[0].ID)
		for mode := c.want; path != dir; path, mode = filepath.Dir(path), c.dir {
			fi, err := os.Stat(path)
			require.NoError(t, err)
			require.Equal(t, mode, fi.Mode().Perm(), path)
			if testkit.IsRoot(t) {
				require.EqualValues(t, 12345, fi.Sys().(*syscall.Stat_t).Uid)
			}
		}
	}
}

func TestALinkedBlobIsTheSameFile(t *testing.T) {
	source := filled(t, filestorage.Bushy, manyOIDs...)
	tree := openTree(t, t.TempDir(), Store)
	blobs := blobsOf(manyOIDs...)
	got, err := collect(tree.Put(t.Context(), Each(unread(blobs)), source, Options{Link: true}))
	require.NoError(t, err)
	require.Equal(t, blobs, got)
	for _, b := range blobs {
		one, err := os.Stat(tree.Path(b.ID))
		require.NoError(t, err)
		other, err := os.Stat(source.Path(b.ID))
		require.NoError(t, err)
		require.True(t, os.SameFile(one, other))
	}
}

// A repository is for its group, and ZODB's files are for their owner alone. From root, the user of the server must be
// able to read what is linked.
func TestALinkedBlobCanBeReadLikeACopy(t *testing.T) {
	b := blobsOf(5)
	put := func(source, tree *Tree) (linked bool) {
		_, err := collect(tree.Put(t.Context(), Each(b), source, Options{Link: true}))
		require.NoError(t, err)
		one, err := os.Stat(tree.Path(b[0].ID))
		require.NoError(t, err)
		require.Equal(t, tree.fileMode(), one.Mode()&tree.fileMode())
		dir, is := tree.fi.Sys().(*syscall.Stat_t), one.Sys().(*syscall.Stat_t)
		require.Equal(t, []uint32{dir.Uid, dir.Gid}, []uint32{is.Uid, is.Gid})
		other, err := os.Stat(source.Path(b[0].ID))
		require.NoError(t, err)
		return os.SameFile(one, other)
	}
	source := filled(t, filestorage.Bushy, 5)
	require.NoError(t, os.Chmod(source.Path(b[0].ID), 0o400))
	require.True(t, put(source, openTree(t, t.TempDir(), Store)))
	if !testkit.IsRoot(t) {
		return
	}
	for _, owner := range [][2]int{{12345, 0}, {0, 12345}} {
		dir := t.TempDir()
		require.NoError(t, os.Chown(dir, owner[0], owner[1]))
		require.False(t, put(source, openTree(t, dir, Store)))
	}
}

// Both names have one mode, and nobody but its group may read a repository.
func TestALinkDoesNotChangeTheModeOfARepository(t *testing.T) {
	for _, c := range []struct {
		dir    fs.FileMode
		linked bool
	}{{0o700, true}, {0o750, true}, {0o755, false}} {
		b, dir := blobsOf(5), t.TempDir()
		store := openTree(t, t.TempDir(), Store)
		_, err := collect(store.Put(t.Context(), Each(b), filled(t, filestorage.Bushy, 5), Options{}))
		require.NoError(t, err)
		require.NoError(t, os.Chmod(dir, c.dir))
		tree := openTree(t, dir, filestorage.Bushy)
		_, err = collect(tree.Put(t.Context(), Each(b), store, Options{Link: true}))
		require.NoError(t, err)
		one, err := os.Stat(store.Path(b[0].ID))
		require.NoError(t, err)
		other, err := os.Stat(tree.Path(b[0].ID))
		require.NoError(t, err)
		require.EqualValues(t, 0o440, one.Mode())
		require.Equal(t, tree.fileMode(), other.Mode()&tree.fileMode())
		require.Equal(t, c.linked, os.SameFile(one, other))
	}
}

func TestSomeRoomIsLeftOnAFullDisk(t *testing.T) {
	tree := openTree(t, t.TempDir(), filestorage.Bushy)
	for _, err := range tree.Put(t.Context(), Each(blobsOf(5)), filled(t, Store, 5), Options{Free: 1 << 62}) {
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.ErrorContains(t, err, "are reserved for other files")
	}
	require.NoFileExists(t, tree.Path(blobsOf(5)[0].ID))
}

func TestALinkedBlobNeedNotBeRead(t *testing.T) {
	source, blobs := filled(t, Store, 5, 6), blobsOf(5, 6)
	blobs[0].SHA256[0]++
	blobs[1].Size++
	var wrong []error
	tree := openTree(t, t.TempDir(), filestorage.Bushy)
	for b, err := range tree.Put(t.Context(), Each(blobs), source, Options{Link: true, Unread: true}) {
		if wrong = append(wrong, err); err == nil {
			require.Equal(t, blobs[0], b)
		}
	}
	require.Len(t, wrong, 2)
	require.NoError(t, wrong[0])
	require.ErrorIs(t, wrong[1], fault.Corrupt)
}

// counted counts the blobs that are read.
type counted struct {
	Source
	n int
}

func (c *counted) OpenBlob(ctx context.Context, id ID) (io.ReadCloser, error) {
	c.n++
	return c.Source.OpenBlob(ctx, id)
}

func TestWhatIsThereIsNotCopiedAgain(t *testing.T) {
	blobs := blobsOf(1, 5, 6)
	source := &counted{Source: filled(t, filestorage.Bushy, 1, 5, 6)}
	tree := filled(t, Store, 5)
	for range 2 {
		_, err := collect(tree.Put(t.Context(), Each(blobs), source, Options{Jobs: 1}))
		require.NoError(t, err)
		require.Equal(t, 2, source.n)
	}
}

func TestABlobThatTheSourceLacksDoesNotHoldTheOthers(t *testing.T) {
	tree := openTree(t, t.TempDir(), Store)
	source := filled(t, filestorage.Lawn, 1, 5)
	var lacked []ID
	for b, err := range tree.Put(t.Context(), Each(blobsOf(1, 2, 5)), source, Options{}) {
		if b.State == Missing {
			require.ErrorIs(t, err, fs.ErrNotExist)
			lacked = append(lacked, b.ID)
			continue
		}
		require.NoError(t, err)
	}
	require.Equal(t, []ID{{2, 7}}, lacked)
	requireWhole(t, tree, blobsOf(1, 5))
}

func TestAnotherContentIsNotCopied(t *testing.T) {
	source := filled(t, Store, 1, 5)
	wrong := blobsOf(1, 5)
	wrong[0].SHA256[3]++
	tree := openTree(t, t.TempDir(), filestorage.Bushy)
	_, err := collect(tree.Put(t.Context(), Each(wrong), source, Options{}))
	require.ErrorIs(t, err, fault.Corrupt)
	require.ErrorContains(t, err, "oid 0000000000000001, tid 0000000000000007")
	requireWhole(t, tree, wrong[1:])
	require.Len(t, files(t, tree), 1)
}

// badDisk has a blob that its disk cannot read.
type badDisk struct{ Source }

func (badDisk) OpenBlob(context.Context, ID) (io.ReadCloser, error) {
	return io.NopCloser(iotest.ErrReader(&fs.PathError{Op: "read", Path: "f", Err: unix.EIO})), nil
}

func TestABlobThatTheDiskHasLostIsCorrupt(t *testing.T) {
	for _, list := range [][]Blob{blobsOf(5), unread(blobsOf(5))} {
		_, err := collect(openTree(t, t.TempDir(), Store).Put(t.Context(), Each(list), badDisk{}, Options{}))
		require.ErrorIs(t, err, fault.Corrupt)
		require.ErrorIs(t, err, unix.EIO)
		require.ErrorContains(t, err, list[0].ID.String())
	}
}

func TestWhatHasTheNameOfABlobIsKept(t *testing.T) {
	for name, make := range map[string]func(path string) error{
		"another blob":  func(path string) error { return os.WriteFile(path, []byte("of another history"), 0o400) },
		"a directory":   func(path string) error { return os.Mkdir(path, 0o700) },
		"a pipe":        func(path string) error { return unix.Mkfifo(path, 0o600) },
		"a broken link": func(path string) error { return os.Symlink("nowhere", path) },
	} {
		t.Run(name, func(t *testing.T) {
			tree := openTree(t, t.TempDir(), Store)
			blobs := blobsOf(5)
			path := tree.Path(blobs[0].ID)
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			for _, kept := range []string{".quarantine", ".2.quarantine"} {
				require.NoError(t, make(path))
				_, err := collect(tree.Put(t.Context(), Each(blobs), filled(t, Store, 5), Options{}))
				require.NoError(t, err)
				requireWhole(t, tree, blobs)
				_, err = os.Lstat(path + kept)
				require.NoError(t, err)
				require.NoError(t, os.Remove(path))
			}
		})
	}
}

func TestSomethingElseInThePlaceOfABlobIsCorrupt(t *testing.T) {
	for name, make := range map[string]func(path string) error{
		"a directory": func(path string) error { return os.Mkdir(path, 0o700) },
		"a pipe":      func(path string) error { return unix.Mkfifo(path, 0o600) },
		"a socket":    func(path string) error { return unix.Mknod(path, unix.S_IFSOCK|0o600, 0) },
		"a file in the place of its directory": func(path string) error {
			return errors.Join(os.Remove(filepath.Dir(path)), os.WriteFile(filepath.Dir(path), nil, 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			tree := openTree(t, t.TempDir(), Store)
			id := blobsOf(5)[0].ID
			require.NoError(t, os.MkdirAll(filepath.Dir(tree.Path(id)), 0o700))
			require.NoError(t, make(tree.Path(id)))
			_, err := tree.OpenBlob(t.Context(), id)
			require.ErrorIs(t, err, fault.Corrupt)
			require.ErrorContains(t, err, id.String())
		})
	}
}

func TestAPutThatDiedIsContinued(t *testing.T) {
	source := filled(t, filestorage.Bushy, manyOIDs...)
	blobs := blobsOf(manyOIDs...)
	for _, point := range []string{"blobs copied", "blobs durable", "blob named"} {
		t.Run(point, func(t *testing.T) {
			tree := openTree(t, t.TempDir(), filestorage.Lawn)
			type died struct{}
			ctx := crashpoint.With(t.Context(), func(p string) {
				if p == point {
					panic(died{})
				}
			})
			func() {
				defer func() { require.Equal(t, died{}, recover()) }()
				_, _ = collect(tree.Put(ctx, Each(blobs), source, Options{}))
			}()
			// A process that is killed cleans up nothing.
			left := filepath.Join(tree.root.Name(), "tmp", "0000000000000009.0000000000000009.0123456789abcdef.tmp")
			require.NoError(t, os.WriteFile(left, []byte("half"), 0o600))
			zodbs := filepath.Join(tree.root.Name(), "tmp", "BUCabc.tmp")
			require.NoError(t, os.WriteFile(zodbs, nil, 0o600))
			got, err := collect(tree.Put(t.Context(), Each(blobs), source, Options{}))
			require.NoError(t, err)
			require.Equal(t, blobs, got)
			requireWhole(t, tree, blobs)
			require.Len(t, files(t, tree), len(blobs)+1)
			require.FileExists(t, zodbs)
		})
	}
}

func TestTheErrorOfTheListEndsThePut(t *testing.T) {
	boom := errors.New("boom")
	list := func(yield func(Blob, error) bool) { _ = yield(blobsOf(1)[0], nil) && yield(Blob{}, boom) }
	tree := openTree(t, t.TempDir(), Store)
	got, err := collect(tree.Put(t.Context(), list, filled(t, Store, 1), Options{}))
	require.ErrorIs(t, err, boom)
	require.Equal(t, blobsOf(1), got)
}

// A live backup brings a blob for the journal, and at the same time for an increment, which ends that.
func TestAPutThatIsCancelledTakesNoBlobAway(t *testing.T) {
	source, tree := filled(t, filestorage.Bushy, manyOIDs...), openTree(t, t.TempDir(), Store)
	blobs := blobsOf(manyOIDs...)
	never := Options{Have: func(Blob) (bool, error) { return false, nil }}
	other := openTree(t, tree.root.Name(), Store)
	ctx, cancel := context.WithCancel(t.Context())
	ctx = crashpoint.With(ctx, func(point string) {
		if point == "blobs durable" {
			_, err := collect(other.Put(t.Context(), Each(blobs), source, never))
			require.NoError(t, err)
			cancel()
		}
	})
	_, err := collect(tree.Put(ctx, Each(unread(blobs)), source, never))
	require.ErrorIs(t, err, context.Canceled)
	requireWhole(t, tree, blobs)
	require.Len(t, files(t, tree), len(blobs))
}
