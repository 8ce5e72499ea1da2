package lowimpact

import (
	"math"

	"zodbrepl/internal/sys/kernel"
)

const (
	// keepWritten is how many bytes of a new file stay in the cache: those of a delta, which ship reads next.
	keepWritten = 16 << 20
	// syncEvery is how many bytes one fsync makes durable while the caller writes on.
	syncEvery = 8 << 20
)

// Writer writes a file from its beginning to its end, and calls fsync in the background every few MiB. One fsync of a
// whole large file takes as long as the writing, and delays all other writers to the disk.
//
// Call the Writer's Sync in place of the file's: the kernel reports an fsync error only once, and the Writer remembers
// it. Call Close in any case. Nothing else may write to the file.
type Writer struct {
	g    *File
	n    int64 // size of the file
	skip int64 // how many of the next bytes are in the file already
	keep int64 // how many bytes from the file's beginning stay in the cache

	every int64
	sync  func() error
	asked int64      // size of the file when the last fsync began
	under chan error // receives the result of the running fsync; nil when none runs
	err   error      // of the first fsync that failed
}

func (g *File) writer(keep int64) *Writer {
	return &Writer{g: g, keep: keep, every: syncEvery, sync: g.f.Sync}
}

// Writer returns a Writer of an empty file. Pages after the first 16 MiB do not stay in the cache.
func (g *File) Writer() *Writer { return g.writer(keepWritten) }

// KeepingWriter returns a Writer of an empty file whose pages stay in the cache, for a file that is read soon.
func (g *File) KeepingWriter() *Writer { return g.writer(math.MaxInt64) }

// WriterAfter returns a Writer of a file of n bytes. It skips the first n bytes that are written.
func (g *File) WriterAfter(n int64) *Writer {
	w := g.writer(n + keepWritten)
	w.n, w.skip, w.asked = n, n, n
	return w
}

// Write writes as os.File's does. After an fsync has failed, every call fails.
func (w *Writer) Write(p []byte) (int, error) {
	w.look()
	if w.err != nil {
		return 0, w.err
	}
	k := int(min(int64(len(p)), w.skip))
	w.skip -= int64(k)
	n, err := w.write(p[k:])
	w.n += int64(n)
	if w.n-w.asked >= w.every && w.under == nil {
		w.asked, w.under = w.n, make(chan error, 1)
		go func(told chan<- error) { told <- w.sync() }(w.under)
	}
	return k + n, err
}

func (w *Writer) write(p []byte) (n int, err error) {
	if w.n >= w.keep {
		n = w.g.uncached(kernel.Pwrite, p, w.n)
	}
	if n == len(p) {
		return n, nil
	}
	k, err := w.g.f.WriteAt(p[n:], w.n+int64(n))
	return n + k, err
}

// look collects the result of an fsync that has ended.
func (w *Writer) look() {
	select {
	case w.err = <-w.under:
		w.under = nil
	default:
	}
}

// Sync makes all written bytes durable.
func (w *Writer) Sync() error {
	if err := w.Close(); err != nil {
		return err
	}
	w.err = w.sync()
	return w.err
}

// Close waits for the running fsync and returns the first error of any. The file stays open.
func (w *Writer) Close() error {
	if w.under != nil {
		w.err = <-w.under
		w.under = nil
	}
	return w.err
}
