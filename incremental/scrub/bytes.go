package scrub

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"syscall"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

const (
	// gap is the number of equal bytes that end a range. Any header is longer, so two records never share a range
	// unless a header between them is damaged.
	gap = 24
	// Beyond manyRanges, a range covers all damage in a piece of the stream: this bounds the memory.
	manyRanges = 50_000

	pageSize = 4 << 10
)

// differ finds the ranges in which Data.fs differs from good bytes.
type differ struct {
	data   io.ReaderAt
	good   *spool
	ranges []Range
	own    []byte
	err    error // of data or good, and not of the stream
}

// compare compares the bytes at a position with the good ones.
func (d *differ) compare(pos int64, good []byte) error {
	d.own = slices.Grow(d.own[:0], len(good))[:len(good)]
	d.err = readPages(d.data, d.own, pos, func(from, to int) {
		for i := from; i < to; i++ {
			d.own[i] = ^good[i]
		}
	})
	if d.err != nil || bytes.Equal(d.own, good) && !d.continues(pos) {
		return d.err
	}
	first := len(d.ranges)
	for i := range good {
		switch at, n := pos+int64(i), len(d.ranges); {
		case d.own[i] == good[i]:
		case d.continues(at), n > manyRanges && n > first:
			d.ranges[n-1].End = at + 1
		default:
			d.ranges = append(d.ranges, Range{Start: at, End: at + 1})
		}
	}
	d.err = d.good.keep(good, pos)
	return d.err
}

// continues reports whether a difference at a position belongs to the last range.
func (d *differ) continues(pos int64) bool {
	n := len(d.ranges)
	return n > 0 && pos >= d.ranges[n-1].End && pos < d.ranges[n-1].End+gap && d.ranges[n-1].Problem == ""
}

// readPages fills b from a position. It calls lost for each part of b that the disk cannot read.
func readPages(r io.ReaderAt, b []byte, pos int64, lost func(from, to int)) error {
	read := func(from, to int) error {
		_, err := io.ReadFull(io.NewSectionReader(r, pos+int64(from), int64(to-from)), b[from:to])
		return err
	}
	if err := read(0, len(b)); !errors.Is(err, syscall.EIO) {
		return err
	}
	for from := 0; from < len(b); {
		to := min(len(b), from+pageSize-int((pos+int64(from))%pageSize))
		if err := read(from, to); errors.Is(err, syscall.EIO) {
			lost(from, to)
		} else if err != nil {
			return err
		}
		from = to
	}
	return nil
}

// Tolerant returns a reader that gives zeros for the pages that the disk cannot read.
func Tolerant(r filestorage.Reader) filestorage.Reader { return tolerant{r} }

type tolerant struct{ filestorage.Reader }

func (t tolerant) ReadAt(b []byte, pos int64) (int, error) {
	n, err := t.Reader.ReadAt(b, pos)
	if !errors.Is(err, syscall.EIO) {
		return n, err
	}
	size, err := t.Size()
	if err != nil {
		return 0, err
	}
	n = int(max(0, min(int64(len(b)), size-pos)))
	if err = readPages(t.Reader, b[:n], pos, func(from, to int) { clear(b[from:to]) }); err == nil && n < len(b) {
		err = io.EOF
	}
	return n, err
}

// filled finishes the short reads that some file systems give.
type filled struct{ filestorage.Reader }

func (f filled) ReadAt(b []byte, pos int64) (int, error) {
	n, err := io.ReadFull(io.NewSectionReader(f.Reader, pos, int64(len(b))), b)
	if err == io.ErrUnexpectedEOF {
		err = io.EOF
	}
	return n, err
}

// spool keeps good bytes at their positions, in a sparse file without a name. A nil spool keeps none.
type spool struct {
	dir  string
	file *os.File // nil until the first byte is kept
}

func (s *spool) keep(good []byte, pos int64) (err error) {
	if s == nil {
		return nil
	}
	if s.file == nil {
		s.file, err = durable.CreateUnnamed(s.dir)
	}
	if err == nil {
		_, err = s.file.WriteAt(good, pos)
	}
	if err != nil {
		return fault.Unwritable("a temporary file in "+s.dir, err, "run the command again")
	}
	return nil
}

func (s *spool) close() error {
	if s == nil || s.file == nil {
		return nil
	}
	return s.file.Close()
}

// mended reads a Data.fs with good bytes in place of damaged ones.
type mended struct {
	filestorage.Reader
	ranges []Range
	good   *spool
}

func (m mended) ReadAt(b []byte, pos int64) (int, error) {
	n, err := tolerant{m.Reader}.ReadAt(b, pos)
	for _, r := range within(m.ranges, pos, pos+int64(n)) {
		if r.Problem != "" || m.good == nil {
			continue
		}
		start, end := max(r.Start, pos), min(r.End, pos+int64(n))
		if _, err := m.good.file.ReadAt(b[start-pos:end-pos], start); err != nil {
			return 0, err
		}
	}
	return n, err
}

// buffered reads ahead for a caller that makes small reads in the order of the file. It is for one goroutine.
type buffered struct {
	filestorage.Reader
	pos int64
	buf []byte
}

func (r *buffered) ReadAt(b []byte, pos int64) (int, error) {
	const size = 256 << 10
	if pos < r.pos || pos+int64(len(b)) > r.pos+int64(len(r.buf)) {
		r.buf = slices.Grow(r.buf[:0], size)
		n, _ := r.Reader.ReadAt(r.buf[:size], pos)
		if r.pos, r.buf = pos, r.buf[:n]; n < len(b) {
			return r.Reader.ReadAt(b, pos) // for its error
		}
	}
	return copy(b, r.buf[pos-r.pos:]), nil
}
