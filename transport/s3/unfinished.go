package s3

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"zodbrepl/internal/fault"
)

// abortTimeout limits the cleaning up, which also follows a cancellation.
const abortTimeout = 5 * time.Second

// resume adopts an unfinished upload of the key if it has parts, and all of them are parts of the content. Any other
// upload may be that of another host, and stays untouched. Without the right to list, the file is sent anew.
func (u *upload) resume(ctx context.Context, content io.ReaderAt) error {
	_, once := content.(sequential)
	once = once || u.bucket.at.sse.usesKMS() // an upload whose ETags match was begun without KMS
	err := u.findOthers(ctx)
	for i := 0; err == nil && !once && i < len(u.others); i++ {
		var parts []part
		if parts, err = u.matchingParts(ctx, u.others[i], content); parts != nil {
			u.id, u.parts = u.others[i], parts
			u.bucket.reused.Store(true)
			u.others = slices.Delete(u.others, i, i+1)
			break
		}
	}
	u.resumable = err == nil && !once
	if failureIn(err).status == 0 || errors.Is(err, fault.Unreachable) {
		return err
	}
	u.bucket.options.Log.Info("cannot look for an upload to resume; sending the whole file",
		"target", u.bucket.String(), "file", u.name, "err", err)
	return nil
}

// findOthers lists the unfinished uploads of the key, the newest first. One page is enough.
func (u *upload) findOthers(ctx context.Context) error {
	out, err := call(ctx, u.bucket.request(mayListUploads, u.name), (*client).ListMultipartUploads,
		&s3.ListMultipartUploadsInput{Bucket: &u.bucket.at.bucket, Prefix: &u.key})
	if err != nil {
		return err
	}
	slices.SortStableFunc(out.Uploads, func(a, b types.MultipartUpload) int {
		return aws.ToTime(b.Initiated).Compare(aws.ToTime(a.Initiated))
	})
	for _, there := range out.Uploads {
		_, refused := u.bucket.refused.Load(aws.ToString(there.UploadId))
		if aws.ToString(there.Key) == u.key && !refused {
			u.others = append(u.others, aws.ToString(there.UploadId))
		}
	}
	return nil
}

// matchingParts returns the parts of an upload, or nil if it cannot be adopted.
func (u *upload) matchingParts(ctx context.Context, id string, content io.ReaderAt) (parts []part, err error) {
	in := &s3.ListPartsInput{Bucket: &u.bucket.at.bucket, Key: &u.key, UploadId: &id}
	for {
		page, err := call(ctx, u.bucket.request(mayListParts, u.name), (*client).ListParts, in)
		if failureIn(err).lostUpload() {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		advanced := false // seaweedfs begins a page with the last part of the page before
		for _, there := range page.Parts {
			if parts == nil {
				parts = make([]part, len(u.parts))
			}
			i := int(aws.ToInt32(there.PartNumber)) - 1
			p := u.cut(content, i)
			if i < 0 || i >= len(parts) || p.size != aws.ToInt64(there.Size) {
				return nil, nil
			}
			advanced = advanced || parts[i].etag == ""
			if err := p.hash(ctx); err != nil {
				return nil, err
			}
			if parts[i] = (part{p.md5, aws.ToString(there.ETag)}); !parts[i].verifiable() {
				return nil, nil
			}
		}
		if !aws.ToBool(page.IsTruncated) || !advanced {
			return parts, nil
		}
		in.PartNumberMarker = page.NextPartNumberMarker
	}
}

// abort discards the upload if it is unfinished, and other uploads of its key. A failure only costs storage, until a
// lifecycle rule removes the parts.
func (u *upload) abort(ctx context.Context, others ...string) {
	b := u.bucket
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	ids := slices.DeleteFunc(append([]string{u.id}, others...), func(id string) bool { return id == "" })
	u.id = ""
	for _, id := range ids {
		r := b.request(mayAbort, u.name)
		err := r.once(ctx, func(c *client) error {
			_, err := c.AbortMultipartUpload(ctx,
				&s3.AbortMultipartUploadInput{Bucket: &b.at.bucket, Key: &u.key, UploadId: &id})
			return err
		})
		if f, ok := err.(*failure); ok && !f.lostUpload() {
			b.options.Log.Info("an unfinished upload stays in the bucket", "target", b.String(), "file", u.name,
				"err", r.explain(f))
			return
		}
	}
}
