package filestorage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// Reader is random access to the bytes of a Data.fs, which may grow.
type Reader interface {
	io.ReaderAt
	// Size returns the current size in bytes.
	Size() (int64, error)
}

// File is a Data.fs that is open for reading. Several goroutines may use it at once.
type File struct {
	r     Reader
	name  string
	pause time.Duration // before bytes that look wrong are read again
	first int64         // position of the first transaction
}

// NewFile checks the magic and returns a File that reads from r. The name stands in errors. It fails with
// ErrNotFileStorage when r begins with another magic or is empty.
func NewFile(r Reader, name string) (*File, error) {
	var magic [MagicSize]byte
	f := NewPart(r, name, MagicSize)
	n, err := readAt(f.r, magic[:], 0)
	if err != nil && err != io.ErrUnexpectedEOF {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if err := magicError(name, magic[:n]); err != nil {
		return nil, err
	}
	return f, nil
}

// NewPart returns a File of the transactions of a Data.fs from the commit boundary first on. r takes positions of the
// whole Data.fs, and may fail with ErrBeforePart for positions before first.
func NewPart(r Reader, name string, first int64) *File {
	return &File{r: endChecked{r}, name: name, pause: settlePause, first: first}
}

// magicError returns nil if a file begins with the magic of FileStorage in Python 3 (FS30) or Python 2 (FS21).
func magicError(name string, begin []byte) error {
	if string(begin) == "FS30" || string(begin) == "FS21" {
		return nil
	}
	why := fmt.Sprintf("begins with %q, not FS30 or FS21", begin)
	if len(begin) == 0 {
		why = "the file is empty"
	} else if strings.HasPrefix(string(begin), "\x1f\x8b") {
		return fault.New(nil, "%s: it is compressed with gzip", name).Because(ErrNotFileStorage).
			Remedy("if this is a backup file, give its directory as -r to verify or recover; otherwise unpack it")
	}
	return fault.New(nil, "%s: %s", name, why).Because(ErrNotFileStorage).
		Remedy("check the path; a Data.fs begins with the four bytes FS30 (FS21 when Python 2 wrote it)")
}

// OSFile makes an open file a Reader.
type OSFile struct{ *os.File }

// Size returns the current size in bytes.
func (f OSFile) Size() (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

// Open opens the Data.fs at path for reading, without a lock. Close the returned closer. It fails with
// ErrNotFileStorage when the file begins with another magic or is empty.
func Open(path string) (*File, io.Closer, error) {
	osf, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, nil, err
	}
	f, err := NewFile(OSFile{osf}, path)
	if err != nil {
		osf.Close()
		return nil, nil, err
	}
	return f, osf, nil
}

// Name returns the name given to NewFile.
func (f *File) Name() string { return f.name }

// Magic returns the first bytes that a whole Data.fs has now. The conversion from Python 2 rewrites them in place.
func (f *File) Magic() (string, error) {
	var magic [MagicSize]byte
	err := f.readFull(magic[:], 0)
	return string(magic[:]), err
}

// First returns the position of the first transaction: MagicSize, or that given to NewPart.
func (f *File) First() int64 { return f.first }

// ReadAt reads raw bytes at the position off.
func (f *File) ReadAt(p []byte, off int64) (int, error) { return f.r.ReadAt(p, off) }

// Size returns the current size in bytes, with a transaction that is being written.
func (f *File) Size() (int64, error) { return f.r.Size() }

// Section reads the raw bytes from start to end.
func (f *File) Section(start, end int64) *io.SectionReader {
	return io.NewSectionReader(f.r, start, end-start)
}

// readAt fills b from off. When there is less it returns how much, and io.ErrUnexpectedEOF. Unlike a bare ReadAt
// it neither fails when b ends where the file ends, nor takes a part for the whole.
func readAt(r io.ReaderAt, b []byte, off int64) (n int, err error) {
	for n < len(b) {
		k, err := r.ReadAt(b[n:], off+int64(n))
		n += k
		switch {
		case n == len(b):
			return n, nil
		case errors.Is(err, io.EOF), err == nil && k == 0:
			return n, io.ErrUnexpectedEOF
		case err != nil:
			return n, err
		}
	}
	return n, nil
}

// readFull fills b from off. The bytes were seen before, so a file that ends earlier is a *ShrunkError.
func (f *File) readFull(b []byte, off int64) error {
	if _, err := readAt(f.r, b, off); err != nil {
		return f.failed(off, off+int64(len(b)), err)
	}
	return nil
}

// failed returns the error for a failed read at the position off of bytes before end, which were seen before.
func (f *File) failed(off, end int64, err error) error {
	if err == io.ErrUnexpectedEOF {
		if size, serr := f.r.Size(); serr == nil && size < end {
			return &ShrunkError{File: f.name, Pos: end, Size: size}
		}
	}
	return fmt.Errorf("%s: reading at %d: %w", f.name, off, err)
}

func (f *File) corrupt(pos int64, tid TID, format string, args ...any) error {
	return &CorruptError{File: f.name, Pos: pos, TID: tid, Cause: fmt.Sprintf(format, args...)}
}

// A window reads parts of a file through one buffer. It reads little where the caller skips far, and ever more where
// the caller continues. So headers far apart cost a page each, and headers close together share one read.
type window struct {
	r    io.ReaderAt
	off  int64
	buf  []byte // the bytes of the file from off
	next int    // how many bytes the next read takes
}

const (
	windowMin = 4 << 10
	windowMax = 256 << 10
)

// view returns n bytes at off, valid until the next call. At the end of the file it returns fewer and
// io.ErrUnexpectedEOF.
func (w *window) view(off int64, n int) ([]byte, error) {
	if i := off - w.off; i >= 0 && i+int64(n) <= int64(len(w.buf)) {
		return w.buf[i : i+int64(n)], nil
	}
	if end := w.off + int64(len(w.buf)); w.next > 0 && off >= w.off && off < end+windowMin {
		w.next = min(2*w.next, windowMax)
	} else {
		w.next = windowMin
	}
	size := max(w.next, n)
	if cap(w.buf) < size {
		w.buf = make([]byte, size)
	}
	got, err := readAt(w.r, w.buf[:size], off)
	w.off, w.buf = off, w.buf[:got]
	if got >= n {
		return w.buf[:n], nil
	}
	return w.buf, err
}

// forget makes the next view read the file again, which may have changed.
func (w *window) forget() { w.buf = w.buf[:0] }
