//go:build unix

package filestorage

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// dataFiles are a Data.fs and its lock file as the directory has them now.
type dataFiles struct {
	name       string      // base name of Data.fs
	data, lock fs.FileInfo // nil: it cannot be examined
	noLock     bool        // there is no lock file
	pid        int         // in the lock file
}

// openFile is a descriptor of a process.
type openFile struct {
	path string // below /proc
	name string // the path of the file for that process, or the last one that it had
}

// numbers returns the names in a directory that are numbers, sorted; none if it cannot be read.
func numbers(dir string) (all []int) {
	d, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer d.Close()
	names, _ := d.Readdirnames(-1) // a process may end meanwhile
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all
}

func (f openFile) isWritable() bool {
	link, err := os.Lstat(f.path)
	return err == nil && link.Mode()&0o200 != 0
}

func (f openFile) is(other fs.FileInfo) bool {
	if other == nil {
		return false
	}
	fi, err := os.Stat(f.path)
	return err == nil && os.SameFile(fi, other)
}

// sharesDevice reports whether the file is on the device of one of the others, which may be nil.
func (f openFile) sharesDevice(others ...fs.FileInfo) bool {
	fi, err := os.Stat(f.path)
	return err == nil && slices.ContainsFunc(others, func(other fs.FileInfo) bool {
		return other != nil && other.Sys().(*syscall.Stat_t).Dev == fi.Sys().(*syscall.Stat_t).Dev
	})
}

// isData reports whether the file is a Data.fs, and passes a test.
func (f openFile) isData(passes func(inode uint64, data *File) bool) bool {
	fi, err := os.Stat(f.path)
	if err != nil || !fi.Mode().IsRegular() {
		return false
	}
	osf, err := os.Open(f.path)
	if err != nil {
		return false
	}
	defer osf.Close()
	data, err := NewFile(OSFile{osf}, f.path)
	return err == nil && passes(inodeOf(fi), data)
}

func (s serverSearch) examineAll(files dataFiles) (Server, bool) {
	for _, pid := range numbers(s.proc) {
		if found, ok := s.examine(pid, files); ok {
			return found, true
		}
	}
	return Server{}, false
}

// examine looks at the open files of a process. ok is false unless it is the server. The files of a process without a
// lock file are not touched: they may be on a mount that hangs.
func (s serverSearch) examine(pid int, files dataFiles) (found Server, ok bool) {
	var written, locks []openFile
	dir := filepath.Join(s.proc, strconv.Itoa(pid), "fd")
	for _, fd := range numbers(dir) {
		f := openFile{path: filepath.Join(dir, strconv.Itoa(fd))}
		link, _ := os.Readlink(f.path)
		f.name = strings.TrimSuffix(link, " (deleted)")
		switch {
		case !filepath.IsAbs(f.name) || !f.isWritable():
		case filepath.Ext(f.name) == lockExt:
			locks = append(locks, f)
		case filepath.Base(f.name) == files.name && f.is(files.data): // before the sockets of a thousand clients
			return Server{}, true
		default:
			written = append(written, f)
		}
	}
	own := slices.IndexFunc(locks, func(f openFile) bool {
		return filepath.Base(f.name) == files.name+lockExt && f.is(files.lock)
	})
	// Without the lock file that is there now, it is the server if the whole directory was replaced or emptied.
	hadLock := slices.ContainsFunc(locks, func(f openFile) bool { return filepath.Base(f.name) == files.name+lockExt })
	if own < 0 && !(hadLock && (files.noLock || pid == files.pid)) {
		return Server{}, false
	}
	if slices.ContainsFunc(written, func(f openFile) bool { return f.is(files.data) }) { // through a link
		return Server{}, true
	}
	path, _ := filepath.Abs(s.path)
	if own >= 0 {
		path = strings.TrimSuffix(locks[own].name, lockExt)
	} else if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		path = filepath.Join(dir, files.name)
	}
	if own < 0 {
		// A snapshot has the inode numbers, the content and the pid of the live files, but is another device. A file
		// on another device was this Data.fs only if a mount has taken its path away from the process.
		dir, _ := os.Stat(filepath.Dir(path))
		seen, _ := os.Stat(filepath.Join(s.proc, strconv.Itoa(pid), "root", path))
		written = slices.DeleteFunc(written, func(f openFile) bool {
			return !f.sharesDevice(dir, files.data, files.lock) && (f.name != path || f.is(seen))
		})
	}
	isKnown := func(inode uint64, data *File) bool { return inode == s.known.Inode && s.known.Is(data) }
	isAny := func(uint64, *File) bool { return true }
	tests := []func(openFile) bool{
		func(f openFile) bool { return f.name == path && f.isData(isAny) },
		func(f openFile) bool { return s.known.Inode != 0 && f.isData(isKnown) },
		func(f openFile) bool { return own >= 0 && isRenamed(f, locks) && f.isData(isAny) },
	}
	for _, test := range tests {
		if i := slices.IndexFunc(written, test); i >= 0 {
			return Server{Astray: true, PID: pid, File: written[i].path}, true
		}
	}
	return Server{}, own >= 0
}

// isRenamed reports whether a file may be a Data.fs under a new name: it is not that of another storage of the
// process, nor a file that a pack or zodbrepl is building.
func isRenamed(f openFile, locks []openFile) bool {
	ext := filepath.Ext(f.name)
	return ext != ".pack" && ext != ".tmp" && !strings.HasPrefix(ext, ".zodbrepl") &&
		!slices.ContainsFunc(locks, func(lock openFile) bool { return lock.name == f.name+lockExt })
}
