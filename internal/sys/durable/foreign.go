package durable

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"zodbrepl/internal/fault"
)

// listener receives the reports of OnForeign.
type listener struct {
	report func(dir string, err error)
	told   map[string]bool // by directory
}

// listeners are those of the process, because its right to change owners is. The newest is the last.
var listeners struct {
	sync.Mutex
	all []*listener
}

// OnForeign has report called, until stop is, for files that could not get their owner or group, and that these cannot
// use as they are. It is called once for a Data.fs's directory, a repository or a blob directory, with an error that
// has a next step. If several functions are registered, the newest one is called.
func OnForeign(report func(dir string, err error)) (stop func()) {
	l := &listener{report: report, told: map[string]bool{}}
	listeners.Lock()
	defer listeners.Unlock()
	listeners.all = append(listeners.all, l)
	return func() {
		listeners.Lock()
		defer listeners.Unlock()
		listeners.all = slices.DeleteFunc(listeners.all, func(other *listener) bool { return other == l })
	}
}

// firstIn returns the listener, unless there is none or it knows of the directory.
func firstIn(dir string) *listener {
	listeners.Lock()
	defer listeners.Unlock()
	if len(listeners.all) == 0 {
		return nil
	}
	l := listeners.all[len(listeners.all)-1]
	if l.told[dir] {
		return nil
	}
	l.told[dir] = true
	return l
}

// report tells the listener of a file without its owner or group. refused is nil if no call was tried.
func (r rights) report(f *os.File, refused error) {
	dir := r.top(f.Name())
	l := firstIn(dir)
	if l == nil {
		return
	}
	want := r.like.Sys().(*syscall.Stat_t)
	owner := fmt.Sprintf("%d:%d", want.Uid, want.Gid)
	err := fault.New(nil, "they should belong to %s, who cannot use them", owner)
	if errno, ok := errors.AsType[syscall.Errno](refused); ok { // without the name, which may be temporary
		err = err.Because(errno)
	}
	switch {
	case errors.Is(refused, syscall.EINVAL):
		err = fault.New(nil, "their owner or group has no id in this user namespace, and cannot use them").
			Remedy("on the host, give the new files the owner and group of the directory; then map these ids into " +
				"the container, or run it with them")
	case r.beside != "":
		err = err.Remedy("run zodbrepl as that user and group from now on; before ZEO starts, run as root, outside "+
			"any container: chown %s %s", owner, fault.Text(fault.Quote(r.beside)+"*"))
	default:
		err = err.Remedy("give the new files to %s as root, outside any container; run zodbrepl as that user and "+
			"group from now on", owner)
	}
	l.report(dir, err)
}

// top returns the directory above a file from which it takes its rights, or else the one that it is in.
func (r rights) top(path string) string {
	for dir := path; dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		if fi, err := os.Stat(dir); err == nil && os.SameFile(fi, r.like) {
			return dir
		}
	}
	return filepath.Dir(path)
}
