package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/lowimpact"
)

// Layout says where a tree has its files.
type Layout interface {
	Path(filestorage.OID, filestorage.TID) string
	Temp() string // the directory of unfinished files
}

// Store is the layout of a repository, which has its blobs in blobs/<last two digits of the oid>/<oid>.<tid>.
var Store Layout = store{}

type store struct{}

func (store) Temp() string { return "blobs/tmp" }

func (store) Path(oid filestorage.OID, tid filestorage.TID) string {
	name := oid.String()
	return "blobs/" + name[14:] + "/" + name + "." + tid.String()
}

// Source is where blobs are read. Several goroutines may use it at once.
type Source interface {
	// OpenBlob opens the file of a blob. The error is fs.ErrNotExist when the source does not have it.
	OpenBlob(context.Context, ID) (io.ReadCloser, error)
}

// In returns the store of a repository, wherever that is.
func In(repository interface {
	Open(ctx context.Context, name string) (io.ReadCloser, error)
}) Source {
	return repositoryStore{repository}
}

type repositoryStore struct {
	repository interface {
		Open(ctx context.Context, name string) (io.ReadCloser, error)
	}
}

func (r repositoryStore) OpenBlob(ctx context.Context, id ID) (io.ReadCloser, error) {
	return r.repository.Open(ctx, Store.Path(id.OID, id.TID))
}

// OpenListed opens a blob of a list. If the source is the store of several copies, that is one with the listed
// content.
func OpenListed(ctx context.Context, from Source, b Blob) (io.ReadCloser, error) {
	if store, ok := from.(repositoryStore); ok && b.State == Stored {
		streams.ChooseIntact(ctx, store.repository, Store.Path(b.OID, b.TID),
			func(one streams.IntactSource) error { return Check(ctx, In(one), b) })
	}
	return from.OpenBlob(ctx, b.ID)
}

// Tree is a local directory of blobs. Several goroutines and processes may use it at once.
type Tree struct {
	layout Layout
	root   *os.File
	fi     fs.FileInfo // of root
}

// Open opens the directory at path, which must exist. The directory of a Store is the repository.
func Open(path string, layout Layout) (*Tree, error) {
	root, err := durable.OpenDir(path)
	if err != nil {
		return nil, err
	}
	t := &Tree{layout: layout, root: root}
	if t.fi, err = root.Stat(); err != nil {
		root.Close()
		return nil, err
	}
	return t, nil
}

// OpenDirectory opens a blob directory of ZODB, in the layout that it has.
func OpenDirectory(path string) (*Tree, error) {
	layout, err := filestorage.FindBlobLayout(path)
	if err != nil {
		return nil, err
	}
	return Open(path, layout)
}

// IsBare reports whether a blob directory has no entry, like a mount point or a new file system. No pack leaves it
// so: the marker of the layout stays.
func IsBare(path string) bool {
	d, err := os.Open(path)
	if err != nil {
		return false
	}
	defer d.Close()
	names, err := d.Readdirnames(2)
	return err == io.EOF || err == nil && len(names) == 1 && names[0] == "lost+found"
}

// Close closes the directory.
func (t *Tree) Close() error { return t.root.Close() }

// Path returns the path of a blob, for messages.
func (t *Tree) Path(id ID) string { return filepath.Join(t.root.Name(), t.layout.Path(id.OID, id.TID)) }

// OpenBlob implements Source. The file is an *os.File. The error is fault.Corrupt for something else in its place.
func (t *Tree) OpenBlob(_ context.Context, id ID) (io.ReadCloser, error) {
	f, err := t.open(id)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (t *Tree) open(id ID) (*os.File, error) {
	f, err := durable.OpenBeneath(t.root, t.layout.Path(id.OID, id.TID), os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err == nil {
		if fi, err := f.Stat(); err == nil && fi.Mode().IsRegular() {
			return f, nil
		}
		f.Close()
	}
	if fi, serr := t.stat(id); serr == nil && fi.Mode()&fs.ModeSymlink != 0 {
		err = &fs.PathError{Op: "open", Path: t.Path(id), Err: fmt.Errorf("is a link, %w", durable.ErrNotRegular)}
	} else {
		f, err = durable.Open(t.Path(id), os.O_RDONLY, 0)
	}
	if errors.Is(err, durable.ErrNotRegular) || errors.Is(err, unix.ENXIO) || errors.Is(err, unix.ENOTDIR) {
		err = fault.New(fault.Corrupt, "the %s is not a regular file", id).Because(err).
			Remedy("move the link, directory or special file away; %s", fault.FromCopy(""))
	}
	return f, err
}

// stat does not follow a symbolic link in a repository, where no other reader does. A site may have spread its blob
// directory over disks with links.
func (t *Tree) stat(id ID) (fs.FileInfo, error) {
	if t.layout == Store {
		return os.Lstat(t.Path(id))
	}
	return os.Stat(t.Path(id))
}

// Has reports whether the tree has a blob, with its size when that is known. A file that its owner may not read counts
// as missing: root, who may, must not take it for whole.
func (t *Tree) Has(b Blob) (bool, error) {
	fi, err := t.stat(b.ID)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return false, nil
	}
	isReadable := err == nil && fi.Mode().IsRegular() && fi.Mode()&0o400 != 0
	return isReadable && (b.State != Stored || fi.Size() == b.Size), err
}

// Remove removes a blob, and the directories that are empty then. One that the tree lacks is no error.
func (t *Tree) Remove(id ID) error {
	name := t.layout.Path(id.OID, id.TID)
	if err := t.unlink(name, 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &fs.PathError{Op: "remove", Path: t.Path(id), Err: err}
	}
	for name = path.Dir(name); name != "."; name = path.Dir(name) {
		if t.unlink(name, unix.AT_REMOVEDIR) != nil {
			break // it has other blobs
		}
	}
	return nil
}

func (t *Tree) unlink(name string, flags int) error {
	dir, err := t.existing(path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Unlinkat(int(dir.Fd()), path.Base(name), flags)
}

// Check returns nil when a source has a stored blob with the size and the hash of the list. The error is
// fs.ErrNotExist when the source lacks it, and fault.Corrupt for other content.
func Check(ctx context.Context, from Source, b Blob) error {
	in, err := from.OpenBlob(ctx, b.ID)
	if err != nil {
		return err
	}
	defer in.Close()
	content := io.Reader(in)
	if file, ok := in.(*os.File); ok && b.Size >= large {
		content = section(lowimpact.Open(file), 0, math.MaxInt64)
	}
	a := arrival{Blob: b}
	if err := a.hash(ctx, content, io.Discard, func(int64) {}); err != nil {
		return err
	}
	return a.matches(b)
}

// fileMode returns the mode of a blob. Nobody may write to it. In a blob directory of ZODB whoever may list the
// directory may read it; in a repository the group may, if it may enter.
func (t *Tree) fileMode() fs.FileMode {
	if t.layout == Store {
		return 0o400 | (t.fi.Mode()&0o010)<<2
	}
	return 0o400 | t.fi.Mode()&0o444
}

// existing opens a directory in the tree.
func (t *Tree) existing(name string) (*os.File, error) {
	d, err := durable.OpenBeneath(t.root, name, os.O_RDONLY|unix.O_DIRECTORY)
	if errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ENOTDIR) {
		return durable.OpenDir(filepath.Join(t.root.Name(), name)) // as in open
	}
	return d, err
}

// folder is existing that makes the directory when it is missing.
func (t *Tree) folder(name string) (*os.File, error) {
	d, err := t.existing(name)
	if !errors.Is(err, fs.ErrNotExist) || name == "." {
		return d, err
	}
	up, err := t.folder(path.Dir(name))
	if err != nil {
		return nil, err
	}
	defer up.Close()
	mode := t.fi.Mode() & (fs.ModePerm | fs.ModeSetgid)
	err = unix.Mkdirat(int(up.Fd()), path.Base(name), uint32(mode.Perm()))
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, &fs.PathError{Op: "mkdir", Path: filepath.Join(t.root.Name(), name), Err: err}
	}
	if d, err = durable.OpenAt(up, path.Base(name), os.O_RDONLY|unix.O_DIRECTORY, 0); err != nil {
		return nil, err
	}
	if err := t.giveRights(d, mode); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// giveRights gives a new file or directory the group and, from root, the owner of the tree. A mount may forbid it, and
// decides about them itself then.
func (t *Tree) giveRights(f *os.File, mode fs.FileMode) error {
	err := durable.SetRights(f, t.fi, mode)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.ENOSYS) {
		return nil
	}
	return err
}
