package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// Inherit gives f the rights of the file at like: its mode, its group, and from root its owner. So what is made from a
// Data.fs can be read by nobody who cannot read the Data.fs, whoever runs the command with which umask. If there is no
// such file, f belongs to the owner of the directory, and only he may read it.
func Inherit(f *os.File, like string) error { return inherit(f, fs.ModePerm, rights{beside: like}) }

// InheritForServer is Inherit for a file that the ZEO server opens for writing: Data.fs and its lock.
func InheritForServer(f *os.File, data string) error {
	return inherit(f, fs.ModePerm, rights{beside: data, forServer: true})
}

// inherit gives f the owner and the group of the file r.beside, and those of its rights that are in mask.
func inherit(f *os.File, mask fs.FileMode, r rights) (err error) {
	r.mode = 0o600
	r.like, err = os.Stat(r.beside)
	if err == nil {
		r.mode |= r.like.Mode() & mask
	} else if errors.Is(err, fs.ErrNotExist) {
		r.like, err = os.Stat(filepath.Dir(r.beside))
	}
	if err != nil {
		return err
	}
	return r.give(f)
}

// SetRights gives f a mode, and the group and, from root, the owner of the file that like describes. Only root changes
// a file of another user.
//
// An owner or a group that cannot be given is no error: a container may lack the capability or the ids, and a file
// server may refuse. Another group gets only the rights of everybody. [OnForeign] reports who is locked out by that.
func SetRights(f *os.File, like fs.FileInfo, mode fs.FileMode) error {
	return rights{like: like, mode: mode}.give(f)
}

// rights are those that a file is to have.
type rights struct {
	like      fs.FileInfo // has the owner and the group
	mode      fs.FileMode
	beside    string // the Data.fs that the file belongs to; "": none
	forServer bool
	isTrial   bool // other rights follow if the owner cannot be given, so that is not reported
}

// give sets the group, then the mode, then the owner. So no other group has the rights for a moment, and root needs no
// right to change the mode of another user's file.
func (r rights) give(f *os.File) error {
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	is, want, user := *fi.Sys().(*syscall.Stat_t), r.like.Sys().(*syscall.Stat_t), uint32(os.Geteuid())
	if user != 0 && is.Uid != user {
		return nil
	}
	mode := r.mode
	var refused error
	if is.Gid != want.Gid {
		if refused = f.Chown(-1, int(want.Gid)); refused == nil {
			is.Gid = want.Gid
		} else if !isImpossible(refused) {
			return refused
		} else {
			mode = mode&^0o070 | mode&0o007<<3
		}
	}
	if fi.Mode()&rightsMask != mode {
		if err := f.Chmod(mode); err != nil && is.Uid != user && isImpossible(err) {
			mode, refused = fi.Mode(), err
		} else if err != nil {
			return err
		}
	}
	if user == 0 && is.Uid != want.Uid {
		if err := f.Chown(int(want.Uid), -1); err == nil {
			is.Uid = want.Uid
		} else if refused = err; !isImpossible(err) {
			return err
		}
	}
	// A user other than root often adds files to a repository of somebody else, or of a group that he is not in.
	isUsual := user != 0 && (refused == nil || errors.Is(refused, fs.ErrPermission))
	if r.isTrial && is.Uid != want.Uid {
		return nil
	}
	if (r.forServer || fi.IsDir() || !isUsual) && r.locksOut(&is, mode, fi.IsDir()) {
		r.report(f, refused)
	}
	return nil
}

// isImpossible reports whether the error of chown or chmod says that this process cannot do so here. EINVAL is for an
// id that its user namespace does not map.
func isImpossible(err error) bool {
	return slices.ContainsFunc([]error{fs.ErrPermission, errors.ErrUnsupported, syscall.EINVAL},
		func(kind error) bool { return errors.Is(err, kind) })
}

// locksOut reports whether the intended owner or group cannot use a file that has another one. The owner is taken for
// a member of the group, and root needs no rights.
func (r rights) locksOut(is *syscall.Stat_t, mode fs.FileMode, isDir bool) bool {
	want, need, has := r.like.Sys().(*syscall.Stat_t), fs.FileMode(0o4), mode
	switch {
	case isDir:
		need = 0o7
	case r.forServer:
		need = 0o6
	}
	if is.Gid == want.Gid {
		has = mode >> 3
	}
	return want.Uid != 0 && is.Uid != want.Uid && need&^has != 0 || want.Gid != 0 && need&(r.mode>>3)&^has != 0
}

// rightsMask selects what SetRights sets. With ModeSetgid, the files in a directory get its group; with ModeSticky,
// only the owner of a file may remove it there.
const rightsMask = fs.ModePerm | fs.ModeSetgid | fs.ModeSticky
