package ranges

import (
	"context"
	"io"
	"sync"
	"time"
)

const (
	// sampleBytes is how much of the stream is read for one measurement.
	sampleBytes = 4 << 20
	// minRest is the least that must remain of a file. Ending its stream wastes the bytes that are under way.
	minRest = 8 << 20

	// A sample that took less than minWait came at over 200 MiB a second, or its consumer is the limit.
	minWait = 20 * time.Millisecond
	// A sample that took more than maxWait came at under 256 KiB a second. On such a link, more connections would
	// lose so many packets that some of them stall.
	maxWait = 16 * time.Second
)

// Stream is the download of one version of a file, from its first byte.
type Stream interface {
	io.ReadCloser

	// OpenRange requests the bytes from at to before end, of the same version. It is called concurrently with all
	// methods. It and its reader retry by themselves.
	OpenRange(ctx context.Context, at, end int64) (io.ReadCloser, error)
	// Suspend closes the connection. No Read follows before ResumeAt.
	Suspend()
	// ResumeAt makes Read continue at an offset. The consumer has been waiting for that byte since the given time.
	ResumeAt(at int64, waiting time.Time)
}

// Reader reads a Stream, and parallel ranges in its place where that is faster. Close may be called during a Read.
type Reader struct {
	ctx     context.Context
	cancel  context.CancelFunc
	stream  Stream
	size    int64
	latency time.Duration

	mu          sync.Mutex // held during a Read; guards the fields below
	at          int64      // of the next byte that Read returns
	sample      sample
	window      *window // nil while no ranges are requested
	isSuspended bool    // the stream
	hasFailed   bool    // a range has; no more are requested
}

// sample is a part of the stream, and the time that the consumer has waited for it.
type sample struct {
	bytes  int64
	waited time.Duration
}

// NewReader returns a reader of a file of that size. latency is how long the server takes to answer a request.
// For a file that is too small for ranges, it returns the stream itself.
func NewReader(ctx context.Context, stream Stream, size int64, latency time.Duration) io.ReadCloser {
	if size < sampleBytes+minRest {
		return stream
	}

	r := &Reader{stream: stream, size: size, latency: latency}
	r.ctx, r.cancel = context.WithCancel(ctx)
	context.AfterFunc(r.ctx, r.release)
	return r
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (n int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.at == r.size:
		return 0, io.EOF
	case r.ctx.Err() != nil:
		return 0, r.ctx.Err()
	case r.window == nil:
		n, err = r.readSample(p)
	case r.at < r.window.start:
		n, err = r.stream.Read(p[:min(int64(len(p)), r.window.start-r.at)])
	default:
		n, err = r.readRange(p)
	}
	r.at += int64(n)

	switch {
	case r.at == r.size || err != nil:
		r.closeWindow()
	case r.window != nil:
		r.window.advance(r.at)
	}
	return n, err
}

// readSample reads from the stream, and opens a window of ranges if the sample shows that they would be faster.
func (r *Reader) readSample(p []byte) (int, error) {
	began := time.Now()
	n, err := r.stream.Read(p[:min(int64(len(p)), sampleBytes-r.sample.bytes)])
	r.sample.bytes += int64(n)
	r.sample.waited += time.Since(began)
	if r.sample.bytes < sampleBytes {
		return n, err
	}

	next := r.at + int64(n)
	if !r.hasFailed && r.size-next >= minRest && r.sample.favoursRanges(r.latency) {
		// The stream delivers one more range, while the first requests are under way.
		r.window = openWindow(r.ctx, r.stream, next+rangeBytes, r.size)
	}
	r.sample = sample{}
	return n, err
}

// favoursRanges reports whether ranges can be faster than the stream. They deliver at most one window in the time of
// one request, so a fast stream from a server that is slow to answer is better left alone.
func (s sample) favoursRanges(latency time.Duration) bool {
	forWindow := s.waited * windowBytes / sampleBytes
	return s.waited >= minWait && s.waited <= maxWait && forWindow >= 2*latency
}

// readRange reads from the window. The stream stays open until a range has delivered: the server may not have ranges.
func (r *Reader) readRange(p []byte) (int, error) {
	waiting := time.Now()
	if n, ok := r.window.read(p); ok {
		if !r.isSuspended {
			r.stream.Suspend()
			r.isSuspended = true
		}
		return n, nil
	}

	r.closeWindow()
	r.hasFailed = true
	if r.isSuspended {
		r.stream.ResumeAt(r.at, waiting)
		r.isSuspended = false
	}
	return r.stream.Read(p)
}

func (r *Reader) closeWindow() {
	if r.window != nil {
		r.window.close()
		r.window = nil
	}
}

// release leaves the window to other files. The context must have ended, or a Read could hold the lock for long.
func (r *Reader) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closeWindow()
}

// Close implements io.Closer. No request is under way afterwards.
func (r *Reader) Close() error {
	r.cancel()
	err := r.stream.Close()
	r.release()
	return err
}
