package s3

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"zodbrepl/transport/s3/ranges"
)

// errNoRanges is the error of a parallel range to which the store has answered with the whole object.
var errNoRanges = errors.New("the store ignores the header Range")

// latency is the time that the store takes to answer a GET. Only the shortest counts: longer ones include the set-up
// of a connection, or the wait on a link that other downloads fill.
type latency struct{ nanoseconds atomic.Int64 }

func (l *latency) observe(took time.Duration) {
	for {
		before := l.nanoseconds.Load()
		if before != 0 && before <= int64(took) || l.nanoseconds.CompareAndSwap(before, int64(took)) {
			return
		}
	}
}

func (l *latency) shortest() time.Duration { return time.Duration(l.nanoseconds.Load()) }

// inRanges returns a reader of a download that has just begun, which fetches a large object in parallel ranges.
// Without an ETag, nothing would show that they are of one version. With a rate limit, the link is not to be filled.
func (d *download) inRanges() io.ReadCloser {
	if d.etag == "" || d.bucket.in != nil {
		return d
	}

	s := &wholeDownload{download: d, firstETag: d.etag, firstSize: d.size}
	return ranges.NewReader(d.ctx, s, d.size, d.bucket.latency.shortest())
}

// wholeDownload is the ranges.Stream of a download.
type wholeDownload struct {
	*download

	// The download writes its own fields with each answer, while ranges are opened.
	firstETag string
	firstSize int64
}

func (s *wholeDownload) OpenRange(ctx context.Context, at, end int64) (io.ReadCloser, error) {
	d := &download{request: s.bucket.request(s.action, s.name), at: at, end: end, version: s.version,
		etag: s.firstETag, size: s.firstSize, isParallel: true}
	d.ctx, d.cancel = context.WithCancel(ctx)
	if err := d.getRest(); err != nil {
		d.cancel()
		return nil, err
	}
	return d, nil
}

func (s *wholeDownload) Suspend() { s.body.Close() }

func (s *wholeDownload) ResumeAt(at int64, waiting time.Time) {
	s.at = at
	s.unread = nil
	s.hasRest = true
	s.failing = waiting // the retries of the range count towards the timeout
}
