package s3

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"zodbrepl/incremental/backend"
)

const (
	minPart     = 5 << 20 // S3's limits
	maxPart     = 5 << 30
	maxParts    = 1000 // Scaleway's limit; a file that needs more of maxPart gets them
	partsAtOnce = 8
)

// partSize depends only on the size of the file, so that a later process cuts the same parts.
func partSize(size int64) int64 {
	const step = 1 << 20
	return min(max(minPart, (size+maxParts*step-1)/(maxParts*step)*step), maxPart)
}

// upload is a multipart upload.
type upload struct {
	bucket    *Bucket
	name, key string
	id        string // "" after its completion or abortion
	size      int64
	parts     []part
	resumable bool
	others    []string // ids of other unfinished uploads of the key
}

type part struct {
	md5  [md5.Size]byte
	etag string // "" until the store has the part
}

// verifiable reports whether the ETag is the MD5. With some kinds of server-side encryption it is not.
func (p part) verifiable() bool {
	return strings.EqualFold(strings.Trim(p.etag, `"`), hex.EncodeToString(p.md5[:]))
}

// cut returns part i of the content, counted from 0.
func (u *upload) cut(content io.ReaderAt, i int) *payload {
	each := partSize(u.size)
	at := int64(i) * each
	return &payload{content: content, at: at, size: min(each, u.size-at)}
}

// upload sends all parts of a file that the store does not have.
func (b *Bucket) upload(ctx context.Context, name string, content io.ReaderAt, size int64,
	progress backend.Progress) (u *upload, sent int64, err error) {
	if err := b.beginWrite(ctx, false); err != nil {
		return nil, 0, err
	}
	u = &upload{bucket: b, name: name, key: b.at.key(name), size: size, parts: make([]part, (size-1)/partSize(size)+1)}
	if len(u.parts) > 1 {
		err = u.resume(ctx, content)
	}
	if err == nil && u.id == "" {
		err = b.request(mayPut, name).do(ctx, func(c *client) error {
			out, err := c.CreateMultipartUpload(ctx, b.newUpload(name))
			if err == nil {
				u.id = aws.ToString(out.UploadId)
			}
			return err
		})
	}
	if err == nil {
		sent, err = u.sendParts(ctx, content, progress)
	}
	if err != nil && !u.resumable {
		u.abort(ctx)
	}
	return u, sent, err
}

// sendParts begins no part after a failure, but finishes those under way: a later run need not send them.
func (u *upload) sendParts(ctx context.Context, content io.ReaderAt,
	progress backend.Progress) (sent int64, err error) {
	var mu sync.Mutex
	var done int64
	finished := func(i int, size, travelled int64) {
		mu.Lock()
		defer mu.Unlock()
		u.resumable = u.resumable && u.parts[i].verifiable()
		done, sent = done+size, sent+travelled
		progress(done, u.size)
	}
	_, once := content.(sequential)
	group, healthy := errgroup.WithContext(ctx)
	group.SetLimit(partsAtOnce)
	if once && partSize(u.size) > maxBuffered {
		group.SetLimit(2) // each takes space in TMPDIR
	}
	for i := 0; i < len(u.parts) && healthy.Err() == nil; i++ {
		p, release := u.cut(content, i), func() {}
		if u.parts[i].etag != "" {
			finished(i, p.size, 0)
			continue
		}
		if once {
			if release, err = u.bucket.buffer(ctx, p); err != nil {
				break
			}
		}
		group.Go(func() error {
			defer release()
			if i >= partsAtOnce && healthy.Err() != nil { // it has waited for the part that failed
				return nil
			}
			err := u.sendPart(ctx, i, p)
			if err == nil {
				finished(i, p.size, p.size)
			}
			return err
		})
	}
	err = cmp.Or(err, group.Wait(), ctx.Err())
	return sent, err
}

func (u *upload) sendPart(ctx context.Context, i int, p *payload) error {
	if err := p.hash(ctx); err != nil {
		return err
	}
	return u.bucket.uplink.carry(ctx, u.name, p.size, func(t *transfer) error { return u.putPart(ctx, t, i, p) })
}

func (u *upload) putPart(ctx context.Context, t *transfer, i int, p *payload) error {
	return u.bucket.request(mayPut, u.name).do(ctx, func(c *client) error {
		return p.send(func(body io.Reader, md5 *string) error {
			out, err := c.UploadPart(ctx, &s3.UploadPartInput{Bucket: &u.bucket.at.bucket, Key: &u.key,
				UploadId: &u.id, PartNumber: new(int32(i + 1)), Body: body, ContentLength: &p.size,
				ContentMD5: md5}, unsigned, t.option)
			if err == nil {
				u.parts[i] = part{p.md5, aws.ToString(out.ETag)}
			}
			return err
		})
	})
}

// complete makes the object visible. The request lists the ETag of each part, so it fails if another host has resumed
// the upload with other bytes.
func (u *upload) complete(ctx context.Context, exclusive bool) error {
	b := u.bucket
	in := &s3.CompleteMultipartUploadInput{Bucket: &b.at.bucket, Key: &u.key, UploadId: new(u.id),
		IfNoneMatch: b.condition(exclusive), MultipartUpload: new(types.CompletedMultipartUpload)}
	for i, p := range u.parts {
		in.MultipartUpload.Parts = append(in.MultipartUpload.Parts,
			types.CompletedPart{PartNumber: new(int32(i + 1)), ETag: &p.etag})
	}
	w := write{name: u.name, exclusive: exclusive, checkFirst: exclusive, inParts: true,
		compare: func() (holding, error) { return u.compare(ctx) },
		send: func(c *client) error {
			out, err := c.CompleteMultipartUpload(ctx, in)
			if err == nil && out.ETag == nil && out.Key == nil { // the status 200 precedes the work
				err = io.ErrUnexpectedEOF
			}
			if err == nil {
				u.id = ""
			}
			return err
		}}
	err := b.commit(ctx, w)
	if failureIn(err).status == http.StatusNotImplemented && in.IfNoneMatch != nil {
		in.IfNoneMatch = nil // some stores have the condition only for PUT
		err = b.commit(ctx, w)
	}
	if errors.Is(err, backend.ErrSendAgain) {
		b.refused.Store(u.id, nil) // the account may have no right to abort it
		if failureIn(err).lostUpload() {
			u.id = "" // it may be another host's now
		}
		u.abort(ctx)
	}
	if err != nil {
		return err
	}
	u.abort(ctx, u.others...) // the key is taken, so none of them is of use
	return b.confirmLock(ctx, u.name)
}

// compare downloads the object only if neither its size nor its ETag decides.
func (u *upload) compare(ctx context.Context) (holding, error) {
	d, err := u.bucket.stat(ctx, u.name)
	if d == nil {
		return nothing, err
	}
	if d.size != u.size {
		return other, nil
	}
	h := md5.New()
	for _, p := range u.parts {
		h.Write(p.md5[:])
	}
	if strings.Trim(d.etag, `"`) == fmt.Sprintf("%x-%d", h.Sum(nil), len(u.parts)) {
		return same, nil
	}

	if d, err = u.bucket.download(ctx, u.name, 0, toEnd); d == nil {
		return nothing, err
	}
	defer d.Close()
	if d.size != u.size {
		return other, nil
	}
	for i, p := range u.parts {
		h.Reset()
		if _, err := io.CopyN(h, d, u.cut(nil, i).size); err != nil || [md5.Size]byte(h.Sum(nil)) != p.md5 {
			return other, err
		}
	}
	return same, nil
}
