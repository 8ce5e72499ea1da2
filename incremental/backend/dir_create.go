package backend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
)

// FileMode is the mode of every file in a repository that its group may enter. The group is that of the repository's
// directory: an account reads the repository, and with it every object of the database, as a member of that group.
const FileMode fs.FileMode = 0o640

// createTries limits how often Create begins again because somebody removed its temporary file, or the name that was
// in the way.
const createTries = 5

// naming gives a file of an open directory another name, in the same or another one, and fails when that name exists.
// Tests put others in its place with crashpoint.Wrap.
type naming func(dir int, from string, into int, to string) error

// linking is how a file gets a second name, and moving how it gets another one, each exclusively.
type (
	linking naming
	moving  naming
)

func linkat(dir int, from string, into int, to string) error {
	return unix.Linkat(dir, from, into, to, 0)
}

// Create implements Place. A process that dies leaves, at each point:
//
//	point                     name              temporary file
//	"directory made"          none              none; the directory may have the mode of the umask
//	"temporary file begun"    none              a part
//	"temporary file written"  none              whole and durable
//	"name given"              whole             the same file (with hard links), or none
//	"temporary file removed"  whole             none
//	"name durable"            whole, durable    none
//
// A power failure before the last point may take the name again, or bring the temporary file back.
func (d Dir) Create(ctx context.Context, name string, content []byte) error {
	c := Creation{Place: d, Name: name, Content: content}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := c.Check(); err != nil {
		return err
	}
	var err error
	for range createTries {
		var again bool
		if again, err = d.create(ctx, c); !again {
			return err
		}
	}
	return err
}

// create is one attempt. again means that the name was not created and another attempt may succeed.
func (d Dir) create(ctx context.Context, c Creation) (again bool, err error) {
	dir, err := d.folder(ctx, path.Dir(c.Name), true)
	if err != nil {
		return false, err
	}
	defer dir.close()
	n := &newFile{Creation: c, folder: dir, base: path.Base(c.Name), temp: path.Base(c.TempName())}
	if err := n.writeTemp(ctx); err != nil {
		// A file that cannot be removed is a temporary file like that of a crash.
		_ = n.unlink(n.temp)
		if isOneOf(err, fs.ErrNotExist, fs.ErrExist) { // the directory was removed, or a server made the file twice
			return true, n.Unknown(err)
		}
		return false, n.d.ExplainWrite(err)
	}
	crashpoint.At(ctx, "temporary file written")
	if err := ctx.Err(); err != nil {
		return false, errors.Join(err, n.unlink(n.temp))
	}
	err = n.giveName(ctx, n.temp, n.folder, n.base)
	crashpoint.At(ctx, "name given")
	if err != nil {
		return n.settle(ctx, err)
	}
	_ = n.unlink(n.temp) // the name is given; what cannot be removed is a temporary file like that of a crash
	crashpoint.At(ctx, "temporary file removed")
	return false, n.finish(ctx)
}

// newFile is a file on its way into a directory.
type newFile struct {
	Creation
	*folder
	base, temp string
}

func (n *newFile) writeTemp(ctx context.Context) error {
	f, err := durable.OpenAt(n.dir, n.temp, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, FileMode)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := n.d.giveRights(f, FileMode); err != nil {
		return err
	}
	half := len(n.Content) / 2
	if _, err := f.Write(n.Content[:half]); err != nil {
		return err
	}
	crashpoint.At(ctx, "temporary file begun")
	if _, err := f.Write(n.Content[half:]); err != nil {
		return err
	}
	return syncAndClose(ctx, f)
}

// Publish implements Place. A process that dies leaves, at each point:
//
//	point                     name              temporary file
//	"name given"              whole             the same file (with hard links), or none
//	"temporary file removed"  whole             none
//	"name durable"            whole, durable    none
//
// After the first, the same Put and Publish complete it, and a Put of other content begins a new file.
func (d Dir) Publish(ctx context.Context, name, to string) error {
	old, err := d.folder(ctx, path.Dir(name), false)
	if err != nil {
		return err
	}
	defer old.close()
	dir, err := d.folder(ctx, path.Dir(to), true)
	if err != nil {
		return err
	}
	defer dir.close()
	temp, base := path.Base(name)+durable.TempSuffix, path.Base(to)
	err = old.giveName(ctx, temp, dir, base)
	crashpoint.At(ctx, "name given")
	// If the names are linked, an earlier Publish died, or NFS repeated a request.
	if err != nil && !durable.IsLinked(old.fd(), temp, dir.fd(), base) {
		if errors.Is(err, fs.ErrExist) {
			return Taken(d, to)
		}
		return d.ExplainWrite(&os.LinkError{Op: "link", Old: d.temp(name), New: d.Path(to), Err: err})
	}
	if err := old.unlink(temp); err != nil {
		return d.ExplainWrite(err)
	}
	crashpoint.At(ctx, "temporary file removed")
	if err := syncBoth(old, dir); err != nil {
		return d.ExplainWrite(err)
	}
	crashpoint.At(ctx, "name durable")
	return nil
}

// giveName gives a file of the directory another name, exclusively. It links the file, or renames it where there are
// no hard links.
func (f *folder) giveName(ctx context.Context, from string, into *folder, to string) error {
	lerr := durable.Uninterrupted(func() error {
		return crashpoint.Wrap[linking](ctx, linkat)(f.fd(), from, into.fd(), to)
	})
	if !isOneOf(lerr, noLinks...) {
		return lerr
	}
	rerr := durable.Uninterrupted(func() error {
		return crashpoint.Wrap[moving](ctx, kernel.RenameNew)(f.fd(), from, into.fd(), to)
	})
	if !isOneOf(rerr, unix.EINVAL, unix.ENOSYS, unix.ENOTSUP) {
		return rerr
	}
	return Creation{Place: f.d}.NotExclusive("its file system has neither hard links nor renameat2(RENAME_NOREPLACE)",
		"put the repository on another file system, or on an OpenSSH server whose file system has hard links").
		Because(fmt.Errorf("link: %w; renameat2: %w", lerr, rerr))
}

// noLinks are the answers of a file system without hard links; EPERM is the one that link(2) documents.
var noLinks = []error{unix.EPERM, unix.ENOTSUP, unix.ENOSYS, unix.EMLINK}

// settle finds out what became of a name whose giving failed with cause. The bytes decide: over NFS a request that is
// sent again answers "exists" for what it has just made, and after a time-out it may have been carried out.
//
// The temporary file goes first. A request that is still under way then finds nothing to link, so a name that is
// absent afterwards stays absent.
func (n *newFile) settle(ctx context.Context, cause error) (again bool, err error) {
	rerr := n.unlink(n.temp)
	got, err := n.read()
	var told *fault.Error
	switch {
	case errors.As(err, &told):
		return false, err
	case err == nil && bytes.Equal(got, n.Content):
		return false, n.finish(ctx)
	case err == nil:
		return false, Taken(n.d, n.Name)
	case !errors.Is(err, fs.ErrNotExist):
		return false, n.Unknown(errors.Join(cause, err))
	case isOneOf(cause, fs.ErrNotExist, fs.ErrExist):
		return true, n.Unknown(cause) // the temporary file, or what had the name, was removed
	case errors.As(cause, &told), isOneOf(cause, definite...):
		return false, n.d.ExplainWrite(cause)
	case rerr != nil:
		return false, n.Unknown(errors.Join(cause, rerr))
	}
	return false, n.d.ExplainWrite(cause)
}

// definite are answers of a file system that has done nothing.
var definite = []error{fs.ErrPermission, unix.EROFS, unix.ENOSPC, unix.EDQUOT, unix.ENAMETOOLONG, unix.EINVAL}

// read reads the file that has the name. The directory is opened anew: an NFS client then asks the server whether what
// it remembers of the directory still holds.
func (n *newFile) read() ([]byte, error) {
	dir, err := durable.OpenAt(n.dir, ".", unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	f, err := (&folder{d: n.d, sub: n.sub, root: n.root, dir: dir}).open(n.base, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, int64(len(n.Content))+1))
}

// finish makes the name durable.
func (n *newFile) finish(ctx context.Context) error {
	if err := n.sync(); err != nil {
		return n.Unknown(err)
	}
	crashpoint.At(ctx, "name durable")
	return nil
}
