package incremental

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

func TestVerifyFindsWhatIsWrongWithABlob(t *testing.T) {
	for _, c := range []struct {
		name  string
		do    func(path string) error
		quick bool // finds it
		kind  error
	}{
		{"it is missing", os.Remove, true, fault.Gap},
		{"it is cut", func(path string) error { return os.Truncate(path, 3) }, true, fault.Corrupt},
		{"it is altered", func(path string) error {
			b, err := os.ReadFile(path)
			if err == nil {
				b[2]++
				err = os.WriteFile(path, b, 0)
			}
			return err
		}, false, fault.Corrupt},
		{"a directory is in its place", func(path string) error {
			if err := os.Remove(path); err != nil {
				return err
			}
			return os.Mkdir(path, 0o700)
		}, true, fault.Corrupt},
		{"a link is in its place", func(path string) error {
			if err := os.Rename(path, path+".tmp"); err != nil {
				return err
			}
			return os.Symlink(filepath.Base(path)+".tmp", path)
		}, true, fault.Corrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newBlobWorld(t)
			id := blob.ID{OID: 6, TID: w.commit(5, 6)}
			w.backup(w.blobs)
			w.commit(7)
			w.backup(w.blobs)
			path := w.repo.Path(blob.Store.Path(id.OID, id.TID))
			require.NoError(t, os.Chmod(path, 0o600))
			require.NoError(t, c.do(path))
			for _, quick := range []bool{true, false} {
				res, err := verify.Repository(t.Context(), w.repo, verify.Options{Quick: quick})
				if quick && !c.quick {
					require.NoError(t, err)
					continue
				}
				require.ErrorIs(t, err, c.kind)
				require.Len(t, res.Problems, 1)
				require.Contains(t, res.Problems[0], id.OID.String())
				require.NotEmpty(t, fault.Next(err))
			}
		})
	}
}

func TestVerifyNamesWhatNoListNamesAndWhatWasMissing(t *testing.T) {
	w := newBlobWorld(t)
	id := blob.ID{OID: 6, TID: w.commit(5, 6)}
	require.NoError(t, os.Remove(w.file(id)))
	w.backup(w.blobs, func(o *BackupOptions) { o.Blobs.SkipMissing = true })
	stray := "blobs/77/" + "0000000000000177.0000000000000001"
	require.NoError(t, os.MkdirAll(filepath.Dir(w.repo.Path(stray)), 0o755))
	writeFile(t, w.repo.Path(stray), "x")
	for _, quick := range []bool{true, false} {
		res, err := verify.Repository(t.Context(), w.repo, verify.Options{Quick: quick})
		require.NoError(t, err)
		require.EqualValues(t, 1, res.Blobs)
		require.Len(t, res.Warnings, 2)
		require.Contains(t, res.Warnings[0], id.String())
		require.Contains(t, res.Warnings[1], stray)
	}
}

// A warning is one line, however many blobs it is about.
func TestAWarningNamesSomeOfManyBlobs(t *testing.T) {
	w := newBlobWorld(t)
	id := blob.ID{OID: 500, TID: w.commit(500)}
	for oid := range filestorage.OID(6) {
		require.NoError(t, os.Remove(w.file(blob.ID{OID: oid + 1, TID: w.commit(oid + 1)})))
	}
	w.backup(w.blobs, func(o *BackupOptions) { o.Blobs.SkipMissing = true })
	stray := filepath.Dir(w.repo.Path(blob.Store.Path(id.OID, id.TID)))
	for i := range 120 {
		writeFile(t, filepath.Join(stray, fmt.Sprintf("stray-%03d", i)), "x")
	}
	res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
	require.NoError(t, err)
	require.Len(t, res.Warnings, 2)
	require.Regexp(t, `was missing 6 blobs .* and 1 more$`, res.Warnings[0])
	require.Regexp(t, `refers to 120 files .*stray-004 and 115 more$`, res.Warnings[1])
}

func TestVerifyChecksABlobDirectoryThatIsSharedByOtherMeans(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	id := blob.ID{OID: 6, TID: w.commit(6)}
	w.backup()
	_, err := verify.Repository(t.Context(), w.repo, verify.Options{Blobs: w.dir})
	require.NoError(t, err)
	require.NoError(t, os.Remove(w.file(id)))
	_, err = verify.Repository(t.Context(), w.repo, verify.Options{Blobs: w.dir})
	require.ErrorIs(t, err, fault.Gap)
	require.ErrorContains(t, err, w.file(id))
}

func TestVerifyFindsADamagedBlobInABlobDirectory(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	id := blob.ID{OID: 6, TID: w.commit(6)}
	w.backup(w.blobs)
	_, err := verify.Repository(t.Context(), w.repo, verify.Options{Blobs: w.dir})
	require.NoError(t, err)

	content := w.want[id]
	writeFile(t, w.file(id), strings.ToUpper(content))
	_, err = verify.Repository(t.Context(), w.repo, verify.Options{Blobs: w.dir, Quick: true})
	require.NoError(t, err, "it has the right size")
	_, err = verify.Repository(t.Context(), w.repo, verify.Options{Blobs: w.dir})
	require.ErrorIs(t, err, fault.Corrupt)
	require.ErrorContains(t, err, w.file(id))
	require.Contains(t, fault.Next(err), "recover -r "+string(w.repo)+" --blobs "+w.dir+" --skip-missing-blobs")

	writeFile(t, w.file(id), content)
	require.NoError(t, os.Chmod(w.file(id), 0))
	_, err = verify.Repository(t.Context(), w.repo, verify.Options{Blobs: w.dir, Quick: true})
	require.ErrorIs(t, err, fault.Gap, "root may read it, and the server may not")
	require.ErrorContains(t, err, w.file(id))
}
