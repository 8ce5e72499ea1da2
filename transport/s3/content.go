package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"sync"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

const (
	chunkSize   = 64 << 10
	maxBuffered = 30 << 20 // bytes in the parts of sequential content, for the whole place
)

type chunk = [chunkSize]byte

var chunkPool = sync.Pool{New: func() any { return new(chunk) }}

// sequential marks content that can be read only once, in order.
type sequential interface{ Sequential() }

// contentError is a failure to read what is being sent. It is not the store's, and is not retried.
type contentError struct{ error }

// readAt fills p.
func readAt(content io.ReaderAt, p []byte, at int64) error {
	if len(p) == 0 {
		return nil
	}
	n, err := content.ReadAt(p, at)
	switch {
	case n == len(p) && (err == nil || err == io.EOF):
		return nil
	case err == nil || err == io.EOF:
		return fmt.Errorf("the content ends after %d bytes: %w", at+int64(n), io.ErrUnexpectedEOF)
	}
	return err
}

// payload is the body of one request. It can be read again for a retry.
type payload struct {
	metadata map[string]string // of the object

	content  io.ReaderAt
	at, size int64
	md5      [md5.Size]byte
}

func inMemory(content []byte) *payload {
	return &payload{content: bytes.NewReader(content), size: int64(len(content)), md5: md5.Sum(content)}
}

// copyTo reads the payload once, in order.
func (p *payload) copyTo(ctx context.Context, w io.Writer) error {
	buffer := chunkPool.Get().(*chunk)
	defer chunkPool.Put(buffer)
	for at := int64(0); at < p.size && ctx.Err() == nil; at += chunkSize {
		piece := buffer[:min(chunkSize, p.size-at)]
		if err := readAt(p.content, piece, p.at+at); err != nil {
			return err
		}
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// hash sets the MD5, and feeds other hashes in the same pass.
func (p *payload) hash(ctx context.Context, others ...io.Writer) error {
	h := md5.New()
	err := p.copyTo(ctx, io.MultiWriter(append(others, h)...))
	h.Sum(p.md5[:0])
	return err
}

// send calls request with a body and its Content-MD5. Afterwards nothing reads the content any more.
func (p *payload) send(request func(body io.Reader, md5 *string) error) error {
	lent := &loan{content: p.content}
	err := request(io.NewSectionReader(lent, p.at, p.size), new(base64.StdEncoding.EncodeToString(p.md5[:])))
	lent.mu.Lock()
	defer lent.mu.Unlock()
	if lent.err != nil {
		return &contentError{lent.err}
	}
	lent.err = os.ErrClosed
	return err
}

// loan is content in the hands of the HTTP transport, which may read after its request has ended.
type loan struct {
	mu      sync.Mutex
	content io.ReaderAt
	err     error
}

func (l *loan) ReadAt(p []byte, at int64) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = readAt(l.content, p, at)
	}
	if l.err != nil {
		return 0, l.err
	}
	return len(p), nil
}

// buffer reads a part of sequential content, and points the payload at the copy, which is valid until release.
func (b *Bucket) buffer(ctx context.Context, p *payload) (release func(), err error) {
	if p.size > maxBuffered {
		return spool(ctx, p)
	}
	if err := b.buffers.Acquire(ctx, p.size); err != nil {
		return nil, err
	}
	var copied chunks
	release = func() {
		for _, c := range copied {
			chunkPool.Put(c)
		}
		b.buffers.Release(p.size)
	}
	for at := int64(0); at < p.size; at += chunkSize {
		c := chunkPool.Get().(*chunk)
		copied = append(copied, c)
		if err := readAt(p.content, c[:min(chunkSize, p.size-at)], p.at+at); err != nil {
			release()
			return nil, err
		}
	}
	p.content, p.at = copied, 0
	return release, nil
}

// spool is buffer for the parts of a file of tens of gigabytes. The copy is a file without a name.
func spool(ctx context.Context, p *payload) (release func(), err error) {
	f, err := durable.CreateUnnamed(os.TempDir())
	if err != nil {
		return nil, fault.New(nil, "cannot buffer a part of a large upload").Because(asText(err)).Keeping(unchanged).
			Remedy("set TMPDIR to a writable directory")
	}
	if err := p.copyTo(ctx, f); err != nil {
		f.Close()
		return nil, err
	}
	p.content, p.at = f, 0
	return func() { f.Close() }, nil
}

// chunks is content in memory. Its payload knows where it ends.
type chunks []*chunk

func (c chunks) ReadAt(p []byte, at int64) (n int, err error) {
	for n < len(p) {
		from := at + int64(n)
		n += copy(p[n:], c[from/chunkSize][from%chunkSize:])
	}
	return n, nil
}
