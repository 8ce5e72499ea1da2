package dump

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/browse"
)

// stagedOutput is a new file or directory whose names come from a database. Only its owner may read it.
//
//	out, err := beginOutput("news")
//	defer out.Close()
//	f, name, err := out.Create(".", untrusted, ".html")
//	err = out.Publish(ctx, name)
//
// No name leads outside, and nothing is replaced. All is written into a directory zodbrepl-unfinished-* beside the
// output, and renamed into place when it is durable. A crash leaves that directory, and the whole output or none.
type stagedOutput struct {
	path         string
	parent, temp *os.File
	root         *os.Root
	dirs         []string
}

// checkNewPath returns an error if the path is taken, or if its directory cannot be written.
func checkNewPath(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return taken(path)
	}
	if err := unix.Access(filepath.Dir(path), unix.W_OK); err != nil {
		return fault.New(nil, "the directory of the output %s", path).Because(err).
			Remedy("give a name in a directory that exists and that this user may write to")
	}
	return nil
}

func taken(path string) error {
	return fault.New(fault.Usage, "%s exists already", path).Keeping("nothing was written").
		Remedy("give a new name with -o")
}

// beginOutput begins the output that will have a path.
func beginOutput(path string) (_ *stagedOutput, err error) {
	if err := checkNewPath(path); err != nil {
		return nil, err
	}
	o := &stagedOutput{path: path}
	if o.parent, err = durable.OpenDir(filepath.Dir(path)); err != nil {
		return nil, o.Failed(err)
	}
	temp := filepath.Join(filepath.Dir(path), "zodbrepl-unfinished-"+rand.Text()[:8])
	if o.temp, err = durable.MakeDir(temp); err == nil {
		o.root, err = os.OpenRoot(temp)
	}
	if err == nil {
		made, err1 := o.temp.Stat()
		opened, err2 := o.root.Stat(".")
		if err = cmp.Or(err1, err2); err == nil && !os.SameFile(made, opened) {
			err = fmt.Errorf("%s was replaced", temp)
		}
	}
	if err != nil {
		o.Close()
		return nil, o.Failed(err)
	}
	return o, nil
}

// Failed returns the error about a failed write, nil for nil.
func (o *stagedOutput) Failed(err error) error {
	if err == nil {
		return nil
	}
	return fault.Unwritable(o.path, err, "run the command again")
}

// Close removes all that is not published.
func (o *stagedOutput) Close() {
	if o.root != nil {
		o.root.Close()
	}
	if o.temp != nil {
		_ = os.RemoveAll(o.temp.Name()) // its name says what it is
		o.temp.Close()
	}
	o.parent.Close()
}

// add calls create with the first free name in a directory of the output: NAME.EXT, NAME~2.EXT and so on.
func (o *stagedOutput) add(dir, text, extension string, create func(name string) error) (name string, err error) {
	for n, number := 2, ""; ; n, number = n+1, "~"+strconv.Itoa(n) {
		name = filepath.Join(dir, browse.SafeFileName(text, number+extension))
		if err = create(name); !errors.Is(err, fs.ErrExist) {
			return name, o.Failed(err)
		}
	}
}

// Create makes a file in a directory of the output, and returns its name there. The caller syncs and closes it.
func (o *stagedOutput) Create(dir, text, extension string) (f *os.File, name string, err error) {
	name, err = o.add(dir, text, extension, func(name string) (err error) {
		f, err = o.root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	return f, name, err
}

// Mkdir is Create for a directory.
func (o *stagedOutput) Mkdir(dir, text string) (name string, err error) {
	name, err = o.add(dir, text, "", func(name string) error { return o.root.Mkdir(name, 0o700) })
	o.dirs = append(o.dirs, name)
	return name, err
}

// Remove removes a file of the output.
func (o *stagedOutput) Remove(name string) error { return o.Failed(o.root.Remove(name)) }

// Date sets the time of the last change of a file, where the file system allows that.
func (o *stagedOutput) Date(name string, t time.Time) { _ = o.root.Chtimes(name, time.Time{}, t) }

// Publish renames a file or a directory in "." into place.
func (o *stagedOutput) Publish(ctx context.Context, name string) error {
	for _, dir := range o.dirs {
		d, err := o.root.Open(dir)
		if err == nil {
			err = errors.Join(durable.SyncNames(d), d.Close())
		}
		if err != nil {
			return o.Failed(err)
		}
	}
	crashpoint.At(ctx, "dump written")
	err := durable.RenameNew(o.temp, name, o.parent, filepath.Base(o.path))
	if errors.Is(err, unix.EINVAL) && o.dirs != nil { // NFS; a directory can replace only an empty one
		err = unix.Renameat(int(o.temp.Fd()), name, int(o.parent.Fd()), filepath.Base(o.path))
	}
	if errors.Is(err, fs.ErrExist) {
		return taken(o.path)
	}
	return o.Failed(cmp.Or(err, durable.SyncNames(o.parent)))
}
