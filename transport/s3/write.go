package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

const useArchive = "to use the store for backups and recovery, but not for promotions, add archive=yes to the URL"

// maxConflicts is how often a store may refuse to create a key that it does not have.
const maxConflicts = 5

// errHidden is the kind of the error for a key that can be neither read nor created.
var errHidden = errors.New("a delete marker hides the key")

// newObject describes every object that is written, whole or in parts.
func (b *Bucket) newObject(name string) *s3.PutObjectInput {
	in := &s3.PutObjectInput{Bucket: &b.at.bucket, Key: new(b.at.key(name))}
	if isBulk(name) {
		in.StorageClass = types.StorageClass(b.at.class)
	}
	in.ServerSideEncryption, in.SSEKMSKeyId = b.at.sse.headers()
	b.addLock(in, name)
	return in
}

// newUpload is newObject for a multipart upload.
func (b *Bucket) newUpload(name string) *s3.CreateMultipartUploadInput {
	o := b.newObject(name)
	return &s3.CreateMultipartUploadInput{Bucket: o.Bucket, Key: o.Key, StorageClass: o.StorageClass,
		ServerSideEncryption: o.ServerSideEncryption, SSEKMSKeyId: o.SSEKMSKeyId,
		ObjectLockMode: o.ObjectLockMode, ObjectLockRetainUntilDate: o.ObjectLockRetainUntilDate}
}

// isBulk reports whether a name is that of a data file or a blob. Other files are small and often read, which the
// colder storage classes make expensive.
func isBulk(name string) bool {
	if dir, _, ok := strings.Cut(name, "/"); ok {
		return dir == "blobs"
	}
	return strings.HasPrefix(path.Ext(name), ".fs") || strings.HasPrefix(path.Ext(name), ".deltafs")
}

// unsigned saves the SHA-256 of a body. The signature covers its Content-MD5.
func unsigned(o *s3.Options) {
	o.APIOptions = append(o.APIOptions, v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)
}

// condition returns the If-None-Match of a write.
func (b *Bucket) condition(exclusive bool) *string {
	if exclusive && !b.at.archive {
		return new("*")
	}
	return nil
}

// sender returns the function that sends one PUT.
func (b *Bucket) sender(ctx context.Context, t *transfer, name string, p *payload,
	exclusive bool) func(*client) error {
	return func(c *client) error {
		return p.send(func(body io.Reader, md5 *string) error {
			in := b.newObject(name)
			in.Body, in.ContentMD5, in.ContentLength, in.IfNoneMatch = body, md5, &p.size, b.condition(exclusive)
			in.Metadata = p.metadata
			out, err := c.PutObject(ctx, in, unsigned, t.option)
			if err == nil {
				b.confirmSSE(out)
			}
			return err
		})
	}
}

func (b *Bucket) overwrite(ctx context.Context, name string, p *payload) error {
	return b.uplink.carry(ctx, name, p.size, func(t *transfer) error {
		return b.request(mayPut, name).do(ctx, b.sender(ctx, t, name, p, false))
	})
}

// Create implements backend.Place.
func (b *Bucket) Create(ctx context.Context, name string, content []byte) error {
	if err := (backend.Creation{Place: b, Name: name, Content: content}).Check(); err != nil {
		return err
	}
	if err := b.beginWrite(ctx, true); err != nil {
		return err
	}
	return b.create(ctx, name, inMemory(content))
}

// holding is what a key holds, compared with what is being written.
type holding int

const (
	nothing holding = iota
	same
	other
)

// write is a request that makes an object visible, and the means to determine its outcome.
type write struct {
	name       string
	exclusive  bool
	checkFirst bool // the condition is not sent, or may be ignored
	inParts    bool // it completes an upload
	send       func(*client) error
	compare    func() (holding, error)
}

// create writes a small object exclusively.
func (b *Bucket) create(ctx context.Context, name string, p *payload) error {
	return b.uplink.carry(ctx, name, p.size, func(t *transfer) error {
		return b.commit(ctx, write{name: name, exclusive: true, checkFirst: b.at.archive,
			send:    b.sender(ctx, t, name, p, true),
			compare: func() (holding, error) { return b.compare(ctx, name, p) }})
	})
}

func (b *Bucket) compare(ctx context.Context, name string, p *payload) (holding, error) {
	d, err := b.download(ctx, name, 0, toEnd)
	if d == nil {
		return nothing, err
	}
	defer d.Close()
	if d.size != p.size {
		return other, nil
	}
	c := &streams.Comparer{With: p.content, Pos: p.at, End: p.at + p.size}
	if err := c.Compare(d); err != nil || c.Pos < c.End {
		return other, err
	}
	return same, nil
}

// commit sends a write until the key holds its bytes, or those of another writer.
func (b *Bucket) commit(ctx context.Context, w write) error {
	if w.checkFirst {
		switch has, err := w.compare(); {
		case err != nil || has == same:
			return err
		case has == other:
			return backend.Taken(b, w.name)
		}
	}
	r, creation := b.request(mayPut, w.name), backend.Creation{Place: b, Name: w.name}
	unsure := false // a request without a clear answer may still be carried out
	for conflicts := 0; ; {
		err := r.once(ctx, w.send)
		if err == nil {
			return nil
		}
		f, sent := err.(*failure)
		if sent && f.status == http.StatusNotImplemented && b.condition(w.exclusive) != nil && !f.aboutSSE() {
			return creation.NotExclusive("the store does not implement If-None-Match", useArchive).Because(f)
		}
		conflict := sent && (f.status == http.StatusPreconditionFailed || f.status == http.StatusConflict)
		if conflict || sent && (f.transient() || f.lostUpload()) {
			unsure = unsure || !conflict && f.transient()
			switch has, err := w.compare(); {
			case err != nil:
				return creation.Unknown(err)
			case has == same:
				return nil
			case has == other && w.exclusive:
				return backend.Taken(b, w.name)
			}
		}
		// After a lost answer, the conflict may be with our own completion, which is still running.
		if w.inParts && conflict && f.status == http.StatusConflict &&
			(!unsure || f.is("ConditionalRequestConflict")) {
			return fault.New(backend.ErrSendAgain, "the store has given up the upload of %s, because of another "+
				"request for that key", backend.PathOf(b, w.name)).Because(f).Keeping(unchanged).
				Remedy("run the command again")
		}
		if conflict && !f.transient() {
			if conflicts++; conflicts < maxConflicts { // the object of another writer may be about to appear
				err = &failure{text: f.text}
			} else if f.status == http.StatusPreconditionFailed {
				err = hidden(b, w.name, f)
			}
		}
		if err = r.pause(ctx, err); err != nil && unsure {
			return creation.Unknown(err)
		} else if err != nil {
			return err
		}
	}
}

func hidden(b fmt.Stringer, name string, cause error) error {
	return fault.New(errHidden, "%s can be neither read nor created: it was probably deleted in a versioned bucket, "+
		"and the store counts the delete marker as an object", backend.PathOf(b, name)).Because(cause).
		Keeping(unchanged).Remedy("find out who deleted the object, and remove its delete marker\n" +
		"or ship to a new prefix")
}
