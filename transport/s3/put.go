package s3

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// A file of at most one part waits in memory for its name, while all such files stay within maxHeld. Beyond that it
// becomes an upload, unless it is tiny. To wait for memory would block a batch, which publishes after its last Put.
const (
	maxHeld  = 16 << 20
	tinyFile = 128 << 10
)

// pending is a finished Put. One of its fields is set.
type pending struct {
	small  *payload
	upload *upload
}

// Put implements backend.Place, as [backend.StoresObjects] describes. Content with the method Sequential is read once,
// in order, and its upload is not resumed.
func (b *Bucket) Put(ctx context.Context, name string, content io.ReaderAt, size int64,
	progress backend.Progress) (sent int64, err error) {
	if err := cmp.Or(b.refusePast(), b.checkName(name)); err != nil {
		return 0, err
	}
	if _, err := b.check(ctx); err != nil {
		return 0, err
	}
	if progress == nil {
		progress = func(int64, int64) {}
	}
	b.release(ctx, b.swap(name, nil))
	p := new(pending)
	if b.hold(size) {
		small := make([]byte, size)
		if err := readAt(content, small, 0); err != nil {
			b.held.Add(-size)
			return 0, err
		}
		p.small, sent = inMemory(small), size
		progress(size, size)
	} else {
		final, _ := backend.FinalName(name)
		if p.upload, sent, err = b.upload(ctx, final, content, size, progress); err != nil {
			return sent, err
		}
	}
	b.release(ctx, b.swap(name, p))
	return sent, nil
}

// hold reserves memory for a file, if it is to wait there.
func (b *Bucket) hold(size int64) bool {
	if size > minPart {
		return false
	}
	if b.held.Add(size) > maxHeld && size > tinyFile {
		b.held.Add(-size)
		return false
	}
	return true
}

// swap sets what was put under a name, and returns what was there. Both may be nil.
func (b *Bucket) swap(name string, p *pending) *pending {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.puts[name]
	if delete(b.puts, name); p != nil {
		b.puts[name] = p
	}
	return old
}

// release gives up what was put. An upload that can be resumed stays in the store.
func (b *Bucket) release(ctx context.Context, p *pending) {
	switch {
	case p == nil:
	case p.small != nil:
		b.held.Add(-p.small.size)
	case !p.upload.resumable:
		p.upload.abort(ctx)
	}
}

// Publish implements backend.Place. It also succeeds if the name has the same bytes already. After an error other than
// ErrExists, a small file must be put again: a long outage must not fill the memory.
func (b *Bucket) Publish(ctx context.Context, name, to string) error {
	return b.publish(ctx, name, to, true)
}

// Replace implements backend.Place.
func (b *Bucket) Replace(ctx context.Context, name string) error {
	err := b.publish(ctx, name, name, false)
	if err == nil {
		b.warnIfUnlocked(ctx, name)
	}
	return err
}

func (b *Bucket) publish(ctx context.Context, name, to string, exclusive bool) error {
	if err := cmp.Or(b.refusePast(), b.checkName(to)); err != nil {
		return err
	}
	if _, err := b.check(ctx); err != nil {
		return err
	}
	p := b.swap(name, nil)
	if p == nil {
		return backend.NotExist(b, "publish", name)
	}
	err := b.beginWrite(ctx, exclusive)
	switch {
	case err != nil:
	case p.small != nil && exclusive:
		err = b.create(ctx, to, p.small)
	case p.small != nil:
		_, err = b.replaceFile(ctx, to, p.small)
	case p.upload.name != to:
		err = fault.New(nil, "the upload of %s cannot be published as %s", backend.PathOf(b, p.upload.name), to)
	default:
		err = p.upload.complete(ctx, exclusive)
	}
	if errors.Is(err, errHidden) && strings.HasPrefix(to, "blobs/") { // a pruned blob is needed again
		if p.small != nil {
			err = b.overwrite(ctx, to, p.small)
		} else {
			err = p.upload.complete(ctx, false)
		}
	}
	if errors.Is(err, backend.ErrExists) || err != nil && p.upload != nil && p.upload.id != "" {
		p = b.swap(name, p)
	}
	b.release(ctx, p)
	return err
}

// Remove implements backend.Place. A name in transit is no object, so its removal needs no right to delete. In a
// versioned bucket, the error is fs.ErrPermission for a file that is rewritten: see keepsCount.
func (b *Bucket) Remove(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := b.remove(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (b *Bucket) remove(ctx context.Context, name string) error {
	if err := cmp.Or(b.refusePast(), b.checkName(name)); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	put := strings.TrimSuffix(name, durable.TempSuffix)
	p := b.swap(put, nil)
	if p != nil && p.upload != nil {
		p.upload.abort(ctx)
	}
	b.release(ctx, p)
	if final, _ := backend.FinalName(put); final != name {
		return nil
	}
	if k, err := b.check(ctx); err != nil || !k.exists {
		return err
	}
	if b.keepsCount(name) {
		return b.refuseRemoval(ctx, name)
	}
	b.dropBookmark(name)
	_, err := call(ctx, b.request(mayDelete, name), (*client).DeleteObject,
		&s3.DeleteObjectInput{Bucket: &b.at.bucket, Key: new(b.at.key(name))})
	if failureIn(err).is(noSuchKey) {
		return nil
	}
	return err
}
