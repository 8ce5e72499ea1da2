package durable

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Account is a user other than root, with its groups.
type Account struct {
	UID    uint32
	Groups []uint32
}

// MayRead reports whether the account may reach and read a file, or the files in a directory. Only the owner and the
// group of a directory count as readers of its files. Access that an ACL grants does not count, and neither does a
// path that cannot be examined.
func (a Account) MayRead(path string) bool { return a.mayRead(path, "") }

// mayRead assumes that the account may enter the directory reached, and those above it.
func (a Account) mayRead(path, reached string) bool {
	path = resolved(path)
	fi, err := os.Stat(path)
	if err != nil {
		return false
	}
	need, mode := fs.FileMode(0o4), fi.Mode()
	if fi.IsDir() {
		need = 0o5
		mode &^= 0o007
	}
	if a.rights(path, fi, mode)&need != need {
		return false
	}

	for dir := filepath.Dir(path); dir != path; path, dir = dir, filepath.Dir(dir) {
		if strings.HasPrefix(reached+"/", dir+"/") {
			break
		}
		if fi, err := os.Stat(dir); err != nil || a.rights(dir, fi, fi.Mode())&0o1 == 0 {
			return false
		}
	}
	return true
}

// rights returns the three bits of a mode that apply to the account.
func (a Account) rights(path string, fi fs.FileInfo, mode fs.FileMode) fs.FileMode {
	switch st := fi.Sys().(*syscall.Stat_t); {
	case st.Uid == a.UID:
		return mode >> 6 & 0o7
	case slices.Contains(a.Groups, st.Gid) && !hasACL(path): // with one, these bits are only its mask
		return mode >> 3 & 0o7
	}
	return mode & 0o7
}

func hasACL(path string) bool {
	size, err := unix.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil && size > 0
}

// resolved returns an absolute path without symbolic links, or the path itself.
func resolved(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// IsShared reports whether the mode of a directory is meant for its group: it has the setgid bit, or the group may
// write, or may do more than everybody. 0755, which mkdir gives by default, says nothing about the group.
func IsShared(dir fs.FileMode) bool {
	return dir&(fs.ModeSetgid|0o020) != 0 || (dir>>3)&^dir&0o7 != 0
}

// GroupMayRead reports whether the members of a group who can reach the directory dir may read source: see
// [Account.MayRead]. dir need not exist.
func GroupMayRead(gid uint32, source, dir string) bool {
	return Account{UID: ^uint32(0), Groups: []uint32{gid}}.mayRead(source, resolved(dir))
}

// Exposes reports whether the group of a directory could read there what it cannot read in source, although the
// directory is not shared.
func Exposes(dir, source string) bool {
	fi, err := os.Stat(dir)
	if err != nil || fi.Mode()&0o010 == 0 || IsShared(fi.Mode()) || hasACL(dir) {
		return false
	}
	return !GroupMayRead(fi.Sys().(*syscall.Stat_t).Gid, source, dir)
}

// KeepPrivate takes the rights of its group from a directory that [Exposes] source, durably. Everybody else keeps the
// right to list it, as it may have other files too. It is no error if the mount decides about the mode.
func KeepPrivate(dir, source string) error {
	if !Exposes(dir, source) {
		return nil
	}
	d, err := OpenDir(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	fi, err := d.Stat()
	if err != nil {
		return err
	}

	err = d.Chmod(fi.Mode() &^ 0o070)
	if err == nil {
		return SyncNames(d)
	}
	if isImpossible(err) {
		return nil
	}
	return err
}
