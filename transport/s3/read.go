package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// toEnd is the end of a download of all remaining bytes.
const toEnd = math.MaxInt64

// Open implements backend.Source. The reader continues after a broken connection, and fetches a large object in
// parallel ranges.
func (b *Bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	crashpoint.Reading(ctx, b.String(), name)
	d, err := b.downloadFile(ctx, name, 0, toEnd)
	if err = b.mustHave(ctx, name, d, err); err != nil {
		return nil, err
	}
	return d.inRanges(), nil
}

// OpenBeginning is Open, but requests the bytes after the first ones only if they are read.
//
// Embedding backend.Place hides the method. A wrapper should pass it on: without it, reading the header of a file
// requests far more than that.
func (b *Bucket) OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error) {
	crashpoint.Reading(ctx, b.String(), name)
	d, err := b.downloadFile(ctx, name, 0, max(bytes, 1))
	if err = b.mustHave(ctx, name, d, err); err != nil {
		return nil, err
	}
	if err := d.keepBeginning(); err != nil {
		d.Close()
		return nil, err
	}
	return d.inRanges(), nil
}

// Tail implements backend.Place. It asks for one byte before at, so that one request tells the end of the file from a
// file that is too short.
func (b *Bucket) Tail(ctx context.Context, name string, at int64) ([]byte, error) {
	from := max(0, at-1)
	d, err := b.downloadFile(ctx, name, from, at+backend.MaxTail)
	if err = b.mustHave(ctx, name, d, err); err != nil {
		return nil, err
	}
	defer d.Close()
	if d.size < at {
		return nil, backend.Short(b, name, d.size, at)
	}
	content := make([]byte, d.end-from)
	if _, err := io.ReadFull(d, content); err != nil {
		return nil, err
	}
	return content[at-from:], nil
}

// Facts implements backend.Place.
func (b *Bucket) Facts(ctx context.Context, name string) (backend.Facts, error) {
	if name == "" || name == "." {
		return backend.Facts{Free: -1, Files: -1}, b.mustExist(ctx)
	}
	d, err := b.downloadFile(ctx, name, 0, 1)
	d.finishStat()
	if err = b.mustHave(ctx, name, d, err); err != nil {
		return backend.Facts{}, err
	}
	return backend.Facts{Written: d.written, Size: d.size, Free: -1, Files: -1}, nil
}

// mustHave turns the result of download or stat into the error for the caller of the place.
func (b *Bucket) mustHave(ctx context.Context, name string, d *download, err error) error {
	switch {
	case err != nil:
		return err
	case d == nil:
		return b.missing(ctx, "open", name)
	}
	b.found()
	return nil
}

// stat returns a closed download, or nil if there is no such key. It sends a GET, since the answer to a HEAD has no
// body that would tell a missing key from a missing bucket, or a denial from expired credentials.
func (b *Bucket) stat(ctx context.Context, name string) (*download, error) {
	d, err := b.download(ctx, name, 0, 1)
	d.finishStat()
	return d, err
}

// finishStat ends a download of the first byte. d may be nil.
func (d *download) finishStat() {
	if d != nil {
		_, _ = d.body.Read(make([]byte, 1)) // so that the connection is kept
		d.Close()
	}
}

// download reads a range of one version of an object.
type download struct {
	*request
	ctx     context.Context
	cancel  context.CancelFunc
	at, end int64
	version *string // nil: the current one
	body    io.ReadCloser
	err     error // of all further reads

	unread  []byte // the bytes before at that Read has not returned
	hasRest bool   // a read at end requests the rest of the object

	isParallel bool // one of many ranges, which must not download the bytes before it

	size      int64 // of the whole object
	etag      string
	versionID string
	written   time.Time
	metadata  map[string]string
}

// download begins to read the bytes from at to before end. It returns nil if the store has no such key.
func (b *Bucket) download(ctx context.Context, name string, at, end int64) (*download, error) {
	if err := b.checkName(name); err != nil {
		return nil, err
	}
	d := &download{request: b.request(mayGet, name), at: at, end: end}
	if b.isPast() {
		id, err := b.versionOf(ctx, name)
		if id == "" {
			return nil, err
		}
		d.version, d.action = &id, mayGetVersion
	}
	d.ctx, d.cancel = context.WithCancel(ctx)
	err := d.get(at > 0 || end != toEnd)
	if failureIn(err).status == http.StatusRequestedRangeNotSatisfiable { // the object is empty, or ends before at
		err = d.get(false)
	}
	if err == nil {
		b.noteReuse(d)
		return d, nil
	}
	d.cancel()
	if failureIn(err).is(noSuchKey) {
		return nil, nil
	}
	return nil, err
}

// keepBeginning reads a range that begins the object at once, so that the connection is kept. Read then continues
// beyond the range.
func (d *download) keepBeginning() error {
	beginning := make([]byte, d.end)
	if _, err := io.ReadFull(d, beginning); err != nil {
		return err
	}
	d.unread = beginning
	d.hasRest = d.end < d.size
	return nil
}

// get sends every GET of an object, and leaves the body at d.at.
func (d *download) get(ranged bool) error {
	b := d.bucket
	in := &s3.GetObjectInput{Bucket: &b.at.bucket, Key: new(b.at.key(d.name)), VersionId: d.version}
	if ranged {
		in.Range = new(fmt.Sprintf("bytes=%d-%d", d.at, d.end-1))
	}
	if d.etag != "" {
		in.IfMatch = new(d.etag)
	}
	return d.do(d.ctx, func(c *client) error {
		asked := time.Now()
		out, err := c.GetObject(d.ctx, in)
		if err != nil {
			return err
		}
		b.latency.observe(time.Since(asked))

		if d.isParallel && aws.ToString(out.ContentRange) == "" {
			out.Body.Close()
			return &contentError{errNoRanges}
		}
		size, err := seek(out, d.at)
		if err != nil {
			out.Body.Close()
			return err
		}
		d.body, d.size, d.end = out.Body, size, min(d.end, size)
		d.versionID, d.metadata = aws.ToString(out.VersionId), out.Metadata
		d.etag, d.written = aws.ToString(out.ETag), aws.ToTime(out.LastModified)
		return nil
	})
}

// seek skips the bytes before at, which a store sends if it ignores the range. It returns the size of the object.
func seek(out *s3.GetObjectOutput, at int64) (size int64, err error) {
	var first, last int64
	switch span := aws.ToString(out.ContentRange); {
	case out.ContentLength != nil && (span == "" || *out.ContentLength == 0 && at == 0):
		size = *out.ContentLength
	default:
		_, err = fmt.Sscanf(span, "bytes %d-%d/%d", &first, &last, &size)
	}
	if err != nil || size < 0 || first < 0 || first > at {
		return 0, errors.New("the answer has no valid Content-Length or Content-Range")
	}
	if first < at && at < size {
		_, err = io.CopyN(io.Discard, out.Body, at-first)
	}
	return size, err
}

func (d *download) Read(p []byte) (int, error) {
	if len(d.unread) > 0 {
		n := copy(p, d.unread)
		d.unread = d.unread[n:]
		return n, nil
	}
	if d.hasRest {
		d.hasRest = false
		d.end = d.size
		d.body.Close()
		d.err = d.getRest()
	}

	for d.err == nil {
		if d.at >= d.end {
			return 0, io.EOF
		}
		n, err := d.body.Read(p[:min(int64(len(p)), d.end-d.at)])
		if n > 0 || err == nil { // an error comes again with the next read
			d.at += int64(n)
			d.failing = time.Time{}
			return n, nil
		}
		d.err = d.resume(err)
	}
	return 0, d.err
}

// resume continues after the body has broken off.
func (d *download) resume(cause error) error {
	d.body.Close()
	f := newFailure(cause, aws.Credentials{}, "")
	if d.etag == "" && d.ctx.Err() == nil { // nothing would show that the rest is of the same version
		return d.explain(f)
	}
	if err := d.pause(d.ctx, f); err != nil {
		return err
	}
	return d.getRest()
}

// getRest requests the bytes from at to end, of the same version.
func (d *download) getRest() error {
	etag, size := d.etag, d.size
	err := d.get(true)
	f := failureIn(err)
	if f.is(noSuchKey, "InvalidRange") || f.status == http.StatusPreconditionFailed ||
		d.etag != etag || d.size != size {
		return fault.New(nil, "%s was replaced or removed during its download", backend.PathOf(d.bucket, d.name)).
			Keeping("nothing was written to the bucket").Remedy("run the command again")
	}
	return err
}

// Close may be called during a Read. The end of the context closes a connection whose body is unfinished.
func (d *download) Close() error {
	d.cancel()
	return nil
}
