package durable

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/kernel"
)

// Whoever may write to a directory decides where its names lead: to a file that only root may write, for example. So a
// process of root checks each link before it uses the file or directory behind it:
//
//   - A symbolic link leads only to what the owner of the link may use in the same way.
//   - A file that has other names is written only if the owner of the directory may write to it.
//
// The checks hold for what was opened, through descriptors, so they cannot be outrun by exchanging a name. For every
// other user the kernel's own checks are enough.

// maxLinks limits the symbolic links in links, as the kernel does.
const maxLinks = 40

// Open opens a regular file, new or existing, without emptying it. Anything else is an error, and does not block.
func Open(path string, flags int, perm os.FileMode) (*os.File, error) {
	f, err := open(path, flags, perm)
	if err != nil {
		return nil, err
	}
	fi, err := f.Stat()
	if err == nil && !fi.Mode().IsRegular() {
		err = notRegular(path, fi.Mode())
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// ReadFile reads a whole regular file of at most limit bytes: see [streams.ReadSmall].
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := Open(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return streams.ReadSmall(f, path, limit)
}

func open(path string, flags int, perm os.FileMode) (f *os.File, err error) {
	if os.Geteuid() != 0 {
		err = awaitLease(func() error {
			f, err = os.OpenFile(path, flags|unix.O_NONBLOCK, perm)
			return err
		})
		return f, err
	}
	if flags == os.O_RDONLY { // without a link on the way there is nothing to check
		if fd, err := Unlinked(path, flags); err == nil {
			return kernel.NewFile(fd, filepath.Clean(path)), nil
		}
	}
	in, name := filepath.Split(path)
	dir, err := OpenDir(in)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return follow(dir, name, flags, perm, 0)
}

// follow is OpenAt that follows symbolic links, unless the flags forbid it.
func follow(dir *os.File, name string, flags int, perm os.FileMode, links int) (*os.File, error) {
	f, err := OpenAt(dir, name, flags, perm)
	if !errors.Is(err, unix.ELOOP) || flags&unix.O_NOFOLLOW != 0 || links == maxLinks {
		return f, err
	}
	l, err := readLink(dir, name)
	if err != nil {
		return nil, err
	}
	path, name := filepath.Split(l.target)
	in, err := descend(dir, path, links+1)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	// A link to nothing makes nothing: the check would come too late.
	if f, err = follow(in, name, flags&^os.O_CREATE, perm, links+1); err != nil {
		return nil, err
	}
	need := uint32(0o4)
	if flags&unix.O_ACCMODE != os.O_RDONLY {
		need = 0o2
	}
	return l.leadsTo(f, need)
}

// OpenAt opens a name in an open directory. It does not follow a symbolic link there, and no pipe blocks it.
func OpenAt(dir *os.File, name string, flags int, perm os.FileMode) (*os.File, error) {
	path, fd := filepath.Join(dir.Name(), name), -1
	flags = withoutBlocking(flags) | unix.O_NOFOLLOW | unix.O_CLOEXEC
	err := awaitLease(func() (err error) {
		fd, err = unix.Openat(int(dir.Fd()), name, flags, uint32(perm.Perm()))
		return err
	})
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	f := kernel.NewFile(fd, path)
	if flags&unix.O_ACCMODE == os.O_RDONLY || os.Geteuid() != 0 {
		return f, nil
	}
	if err := belongs(f, dir, name); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// OpenBeneath opens a name beneath an open directory, however deep it is. It follows no symbolic link on the way, and
// does not block.
func OpenBeneath(dir *os.File, name string, flags int) (*os.File, error) {
	path := filepath.Join(dir.Name(), name)
	fd, err := Beneath(int(dir.Fd()), name, flags)
	switch {
	case err == nil:
		return os.NewFile(uintptr(fd), path), nil
	case errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EPERM), errors.Is(err, unix.EAGAIN):
		return stepDown(dir, name, flags) // an old kernel, a container that forbids it, a lease, or a rename
	}
	return nil, &fs.PathError{Op: "open", Path: path, Err: err}
}

// Beneath is OpenBeneath in one system call, which Linux has since 5.6.
func Beneath(dir int, name string, flags int) (fd int, err error) {
	return openWithoutLinks(dir, name, flags, true)
}

// Unlinked opens the file or directory at a path without any symbolic link, in the same way.
func Unlinked(path string, flags int) (fd int, err error) {
	return openWithoutLinks(unix.AT_FDCWD, path, flags, false)
}

func openWithoutLinks(dir int, name string, flags int, beneath bool) (fd int, err error) {
	err = Uninterrupted(func() (err error) {
		fd, err = kernel.OpenUnlinked(dir, name, withoutBlocking(flags)|unix.O_CLOEXEC, beneath)
		return err
	})
	return fd, err
}

// withoutBlocking returns flags with which a pipe does not block the call. O_DIRECTORY is enough for that, and
// O_NONBLOCK costs package os three more system calls.
func withoutBlocking(flags int) int {
	if flags&unix.O_DIRECTORY != 0 {
		return flags
	}
	return flags | unix.O_NONBLOCK
}

// stepDown is OpenBeneath with a call for each directory.
func stepDown(dir *os.File, name string, flags int) (*os.File, error) {
	first, rest, more := strings.Cut(name, "/")
	if !more {
		return OpenAt(dir, name, flags, 0)
	}
	next, err := OpenAt(dir, first, kernel.PathOnly|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer next.Close()
	return stepDown(next, rest, flags)
}

// belongs fails when f is a file that somebody may have linked into the directory to have root write to it.
func belongs(f, dir *os.File, name string) error {
	var in, file, here unix.Stat_t
	if err := errors.Join(unix.Fstat(int(dir.Fd()), &in), unix.Fstat(int(f.Fd()), &file)); err != nil {
		return &fs.PathError{Op: "stat", Path: f.Name(), Err: err}
	}
	onlyRoots := in.Uid == 0 && in.Mode&0o022 == 0
	if onlyRoots || file.Nlink == 0 || in.Uid != 0 && mayUse(&in, &file, 0o2) {
		return nil
	}
	// One call tells both, so that no other name can be removed in between.
	err := unix.Fstatat(int(dir.Fd()), name, &here, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil && here.Dev == file.Dev && here.Ino == file.Ino && here.Nlink == 1 {
		return nil
	}
	return fault.New(nil, "%s has other hard links, and its owner is not the owner of its directory", f.Name()).
		Keeping("the file is unchanged").
		Remedy("if you know who made the link, and why: run zodbrepl as the owner of the file\n" +
			"if the link does not belong there: remove it; the file remains under its other names")
}

// OpenDir opens a directory.
func OpenDir(path string) (*os.File, error) {
	if os.Geteuid() != 0 {
		return os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	}
	if fd, err := Unlinked(cmp.Or(path, "."), os.O_RDONLY|unix.O_DIRECTORY); err == nil {
		return os.NewFile(uintptr(fd), filepath.Clean(path)), nil
	}
	wd, err := os.OpenFile(".", kernel.PathOnly|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer wd.Close()
	d, err := descend(wd, path, 0)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return OpenAt(d, ".", os.O_RDONLY|unix.O_DIRECTORY, 0)
}

// descend opens the directory at path: in one call as far as there is no symbolic link, and from there one name after
// another.
func descend(from *os.File, path string, links int) (*os.File, error) {
	const flags = kernel.PathOnly | unix.O_DIRECTORY
	names := strings.TrimRight(path, "/")
	switch {
	case path == "":
		return OpenAt(from, ".", flags, 0)
	case names == "":
		return os.OpenFile("/", flags, 0)
	}
	if fd, err := openWithoutLinks(int(from.Fd()), path, flags, false); err == nil {
		if !filepath.IsAbs(path) {
			path = filepath.Join(from.Name(), path)
		}
		return os.NewFile(uintptr(fd), filepath.Clean(path)), nil
	}
	above, name := filepath.Split(names)
	dir, err := descend(from, above, links)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return enter(dir, name, links)
}

// enter opens a directory in another one.
func enter(dir *os.File, name string, links int) (*os.File, error) {
	d, err := OpenAt(dir, name, kernel.PathOnly|unix.O_DIRECTORY, 0)
	if !errors.Is(err, unix.ENOTDIR) && !errors.Is(err, unix.ELOOP) || links == maxLinks {
		return d, err
	}
	l, lerr := readLink(dir, name)
	if lerr != nil {
		return nil, err
	}
	if d, err = descend(dir, l.target, links+1); err != nil {
		return nil, err
	}
	return l.leadsTo(d, 0o2)
}

// link is a symbolic link.
type link struct {
	path, target string
	unix.Stat_t
}

func readLink(dir *os.File, name string) (l link, err error) {
	f, err := OpenAt(dir, name, kernel.PathOnly, 0)
	if err != nil {
		return l, err
	}
	defer f.Close()
	l.path = f.Name()
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(int(f.Fd()), "", target)
	if err == nil {
		err = unix.Fstat(int(f.Fd()), &l.Stat_t)
	}
	if err != nil {
		return l, &fs.PathError{Op: "readlink", Path: l.path, Err: err}
	}
	l.target = string(target[:n])
	return l, nil
}

// leadsTo returns f, to which the link led, if the owner of the link may use it in the same way. A link of root that
// has other names may have been made for another purpose.
func (l link) leadsTo(f *os.File, need uint32) (*os.File, error) {
	var st unix.Stat_t
	err := unix.Fstat(int(f.Fd()), &st)
	if err == nil && (l.Uid == 0 && l.Nlink == 1 || l.Uid != 0 && mayUse(&l.Stat_t, &st, need)) {
		return f, nil
	}
	f.Close()
	if err != nil {
		return nil, &fs.PathError{Op: "stat", Path: l.path, Err: err}
	}
	why := "the owner of the link does not have the necessary permission there"
	if l.Uid == 0 {
		why = "the link has other hard links"
	}
	return nil, fault.New(nil, "%s is an untrusted symbolic link to %s: %s", l.path, l.target, why).
		Keeping("nothing was changed there").
		Remedy("if zodbrepl must run as root: give the path without the link\n" +
			"otherwise: run zodbrepl as the user that runs ZEO")
}

// mayUse reports whether the owner of one file may read (4) or write (2) another one.
func mayUse(owner, file *unix.Stat_t, need uint32) bool {
	mode := uint32(file.Mode)
	return owner.Uid == file.Uid || mode&need != 0 || mode&(need<<3) != 0 && isMember(owner, file.Gid)
}

func isMember(owner *unix.Stat_t, gid uint32) bool {
	if owner.Gid == gid {
		return true
	}
	u, err := user.LookupId(strconv.FormatUint(uint64(owner.Uid), 10))
	if err != nil {
		return false
	}
	groups, err := u.GroupIds()
	return err == nil && slices.Contains(groups, strconv.FormatUint(uint64(gid), 10))
}

// ErrNotRegular is matched by the errors about something else in the place of a regular file.
var ErrNotRegular = errors.New("not a regular file")

func notRegular(path string, mode fs.FileMode) error {
	kind := "a special file"
	switch {
	case mode.IsDir():
		kind = "a directory"
	case mode&os.ModeDevice != 0:
		kind = "a device"
	case mode&os.ModeNamedPipe != 0:
		kind = "a pipe"
	case mode&os.ModeSocket != 0:
		kind = "a socket"
	}
	return &fs.PathError{Op: "open", Path: path, Err: fmt.Errorf("is %s, %w", kind, ErrNotRegular)}
}

// Uninterrupted repeats a system call that a signal interrupted, as package os does. Network file systems need it.
func Uninterrupted(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}
