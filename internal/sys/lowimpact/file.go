package lowimpact

import (
	"errors"
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/kernel"
)

// dontCache is RWF_DONTCACHE (Linux 6.14): the kernel drops the pages that a read brought in, and written pages as
// soon as they are on the disk.
const dontCache = 0x80

// File reads and writes a file. Several goroutines may read at once.
type File struct {
	f      *os.File
	unable atomic.Bool // the kernel or the file system does not know dontCache
}

// Open returns a File for f. The caller still closes f.
func Open(f *os.File) *File { return &File{f: f} }

// Size returns the current size in bytes.
func (g *File) Size() (int64, error) {
	fi, err := g.f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

// ReadAt reads as os.File's does.
func (g *File) ReadAt(p []byte, off int64) (n int, err error) {
	if n = g.uncached(kernel.Pread, p, off); n == len(p) {
		return n, nil
	}
	k, err := g.readBack(p[n:], off+int64(n))
	return n + k, err
}

// uncached reads or writes as much of p as it can with dontCache, and returns how much. The caller's plain call for
// the rest reports the end or the error.
func (g *File) uncached(call func(fd int, p []byte, off int64, flags int) (int, error), p []byte, off int64) (n int) {
	for !g.unable.Load() && n < len(p) {
		k, err := g.try(func(fd int) (int, error) { return call(fd, p[n:], off+int64(n), dontCache) })
		if refused(err) {
			g.unable.Store(true)
		}
		if err != nil || k == 0 {
			break
		}
		n += k
	}
	return n
}

// try calls a system call with the descriptor, and again after EINTR. The descriptor cannot be closed meanwhile.
func (g *File) try(call func(fd int) (int, error)) (n int, err error) {
	raw, err := g.f.SyscallConn()
	if err != nil {
		return 0, err
	}
	cerr := raw.Control(func(fd uintptr) {
		for {
			if n, err = call(int(fd)); err != unix.EINTR {
				return
			}
		}
	})
	return max(n, 0), errors.Join(err, cerr)
}

// refused reports whether err means that dontCache is unknown.
func refused(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS)
}

// readBack reads, and drops the pages that were not in the cache before. It also drops a page that another process
// read in between, which that process then reads again.
func (g *File) readBack(p []byte, off int64) (int, error) {
	there := g.resident(off, len(p))
	n, err := g.f.ReadAt(p, off)
	first := off / pageSize
	for i := 0; i < len(there); {
		k := i
		for k < len(there) && there[k]&1 == there[i]&1 {
			k++
		}
		if there[i]&1 == 0 {
			_, _ = g.try(func(fd int) (int, error) {
				return 0, kernel.DropPages(fd, (first+int64(i))*pageSize, int64(k-i)*pageSize)
			})
		}
		i = k
	}
	return n, err
}

var pageSize = int64(os.Getpagesize())

// resident returns for each page of the bytes whether it is in the cache (bit 0), or nil when that is unknown.
func (g *File) resident(off int64, length int) []byte {
	if length == 0 {
		return nil
	}
	from := off / pageSize * pageSize
	size := int(off - from + int64(length))
	var there []byte
	_, _ = g.try(func(fd int) (int, error) {
		// Read-ahead would bring in pages that no process asked for, and mincore could not tell them apart.
		if err := kernel.ReadNoMore(fd); err != nil {
			return 0, err
		}
		m, err := unix.Mmap(fd, from, size, unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return 0, err
		}
		defer unix.Munmap(m)
		pages := make([]byte, (int64(size)+pageSize-1)/pageSize)
		_, _, errno := unix.Syscall(unix.SYS_MINCORE,
			uintptr(unsafe.Pointer(&m[0])), uintptr(len(m)), uintptr(unsafe.Pointer(&pages[0])))
		if errno != 0 {
			return 0, errno
		}
		there = pages
		return 0, nil
	})
	return there
}
