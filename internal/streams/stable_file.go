package streams

import (
	"context"
	"hash/crc32"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"zodbrepl/internal/fault"
)

// block is how many bytes have one checksum. The checksums of 1 GiB take 128 KiB.
const block = 32 << 10

var blocks = sync.Pool{New: func() any { return new([block]byte) }}

// StableFile is an open file of which every read returns the same bytes as the first, or an error. Several
// goroutines may read it at once.
//
// A file is verified by one read and sent by another, and a failing disk or mount may return other bytes each time:
//
//	content, err := streams.NewStableFile(f)
//	err = blob.Check(ctx, blob.In(content), b)
//	_, err = target.Put(ctx, name, content, content.Size(), nil) // sends the verified bytes, or fails
type StableFile struct {
	f    io.ReaderAt
	name string
	size int64
	sums []atomic.Uint32 // 0: the block was not read yet
}

// NewStableFile returns the StableFile of f, with the size that f has now. The caller closes f.
func NewStableFile(f *os.File) (*StableFile, error) {
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if fi.Size() > largest {
		return nil, fault.New(fault.Corrupt, "%s has %d bytes; at most 16 TiB can be sent", f.Name(), fi.Size())
	}
	return StableFileOf(f, fi.Size(), f.Name()), nil
}

// StableFileOf returns the StableFile of the first size bytes of any content.
func StableFileOf(content io.ReaderAt, size int64, name string) *StableFile {
	return &StableFile{f: content, name: name, size: size, sums: make([]atomic.Uint32, size/block+1)}
}

// largest keeps a damaged size from exhausting the address space.
const largest = 16 << 40

// Name returns the path of the file.
func (s *StableFile) Name() string { return s.name }

// Size returns the size in bytes.
func (s *StableFile) Size() int64 { return s.size }

// Open returns a reader of the whole file, whatever the name, so that the StableFile can stand for its repository.
func (s *StableFile) Open(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(io.NewSectionReader(s, 0, s.size)), nil
}

// ReadAt implements io.ReaderAt.
func (s *StableFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) && off < s.size {
		k := int(min(int64(len(p)-n), s.size-off)) / block * block
		if off%block == 0 && k > 0 {
			err = s.readBlocks(p[n:n+k], off)
		} else {
			start, buf := off-off%block, blocks.Get().(*[block]byte)
			whole := buf[:min(block, s.size-start)]
			err = s.readBlocks(whole, start)
			k = copy(p[n:], whole[off-start:])
			blocks.Put(buf)
		}
		if err != nil {
			return n, err
		}
		n, off = n+k, off+int64(k)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (s *StableFile) readBlocks(p []byte, off int64) error {
	if err := ReadWhole(s.f, s.name, p, off); err != nil {
		return err
	}
	for ; len(p) > 0; p, off = p[min(block, len(p)):], off+block {
		sum, first := max(1, crc32.ChecksumIEEE(p[:min(block, len(p))])), &s.sums[off/block]
		if !first.CompareAndSwap(0, sum) && first.Load() != sum {
			return Changed(s.name, off)
		}
	}
	return nil
}

// ReadWhole fills p from a file that is known to have these bytes. If the file ends before, it has changed.
func ReadWhole(f io.ReaderAt, name string, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	switch {
	case err != io.EOF:
		return err
	case n < len(p):
		return Changed(name, off).Because(io.ErrUnexpectedEOF)
	}
	return nil
}

// Changed returns the error for a file whose bytes after a position differ between two readings.
func Changed(name string, off int64) *fault.Error {
	return fault.New(nil, "%s changed while it was read, after position %d", name, off).Remedy(checkHost)
}

const checkHost = "run the command again; if this recurs, check the disk and the memory of this host"
