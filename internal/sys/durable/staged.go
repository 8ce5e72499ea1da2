package durable

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/kernel"
)

// Staged is a file that gets its name when it is complete. Until then no other process sees it, and a crash leaves
// nothing of it.
type Staged struct {
	*os.File
	isLinked bool
}

// Stage makes such a file on the file system of a directory. It fails where that is impossible, as on NFS.
func Stage(path string) (*Staged, error) {
	dir, err := OpenDir(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	f, err := OpenAt(dir, ".", os.O_RDWR|kernel.Unnamed, 0o600)
	if err != nil {
		return nil, err
	}
	return &Staged{File: f}, nil
}

// Link gives the file an unused name, and reports whether it could. The caller makes the name durable.
func (s *Staged) Link(dir *os.File, name string) bool {
	s.isLinked = LinkOpen(s.File, dir, name) == nil
	return s.isLinked
}

// IsLinked reports whether the last Link has succeeded.
func (s *Staged) IsLinked() bool { return s.isLinked }

// LinkOpen gives an open file a further name. It needs Linux's /proc.
func LinkOpen(f, dir *os.File, name string) error {
	self := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	return unix.Linkat(unix.AT_FDCWD, self, int(dir.Fd()), name, unix.AT_SYMLINK_FOLLOW)
}
