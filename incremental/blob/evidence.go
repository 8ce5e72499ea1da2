package blob

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// Evidence reports whether there is a blob with an oid and a tid. It decides for a record that a storage wrapper has
// transformed: see filestorage.BlobUnknown.
type Evidence func(ID) (bool, error)

// InDirectory returns the evidence of a blob directory. ZODB gives each one a layout file. A directory without that
// file may be an empty mount point, and proves nothing: the error is fs.ErrNotExist then.
//
// The directory is not touched before the first question.
func InDirectory(dir string) Evidence {
	find := sync.OnceValues(func() (filestorage.BlobLayout, error) {
		if err := durable.MustBeMounted(dir); err != nil {
			return "", err
		}
		layout, err := filestorage.FindBlobLayout(dir)
		if err == nil {
			_, err = os.Stat(filepath.Join(dir, filestorage.BlobLayoutFile))
		}
		return layout, err
	})
	return func(id ID) (bool, error) {
		layout, err := find()
		if err != nil {
			return false, fault.New(nil, "the records of Data.fs are transformed, so only their files show which are "+
				"blobs, but %s is not a usable blob directory", dir).Because(err)
		}
		return InLayout(dir, layout)(id)
	}
}

// InLayout returns the evidence of the files below a directory, which need not exist.
func InLayout(dir string, layout Layout) Evidence {
	return func(id ID) (bool, error) {
		_, err := os.Lstat(filepath.Join(dir, layout.Path(id.OID, id.TID)))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
			return false, nil
		}
		return err == nil, err
	}
}

// Or returns the evidence that asks other for the blobs that e does not have.
func (e Evidence) Or(other Evidence) Evidence {
	return func(id ID) (bool, error) {
		if has, err := e(id); has || err != nil {
			return has, err
		}
		return other(id)
	}
}

// IfPresent returns the evidence of a blob directory that may be missing or new: it has no blob then.
func (e Evidence) IfPresent() Evidence {
	return func(id ID) (bool, error) {
		has, err := e(id)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return has, err
	}
}
