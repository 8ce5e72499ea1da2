package s3

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"iter"

	"golang.org/x/sync/semaphore"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Blobs are sent from their files, so they take connections, but no buffers.
const (
	blobsAtOnce = 64
	smallBlob   = 256 << 10   // it is cheaper to send it than to ask for it first
	wholeBlob   = 2 * minPart // a larger one is sent in parts
)

// PutBlobs implements backend.Place. An object of another size is replaced.
func (b *Bucket) PutBlobs(ctx context.Context, blobs iter.Seq2[blob.Blob, error], from backend.Dir,
	progress func(int64)) error {
	if progress == nil {
		progress = func(int64) {}
	}
	connections := semaphore.NewWeighted(blobsAtOnce)
	put := func(ctx context.Context, one blob.Blob) error {
		share := min(1+one.Size>>20, 2*partsAtOnce) // few large blobs fill a connection
		if err := connections.Acquire(ctx, share); err != nil {
			return err
		}
		defer connections.Release(share)
		return b.putBlob(ctx, one, from, progress)
	}
	return cmp.Or(streams.ForEach(ctx, blobs, 2*blobsAtOnce, put), ctx.Err())
}

func (b *Bucket) putBlob(ctx context.Context, one blob.Blob, from backend.Dir, progress func(int64)) error {
	name := blob.Store.Path(one.OID, one.TID)
	f, err := from.OpenAt(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return backend.LostBlob(from, one.ID, err)
	} else if err != nil {
		return err
	}
	defer f.Close()
	if err := b.beginWrite(ctx, false); err != nil {
		return err
	}
	compare := func() (holding, error) {
		switch d, err := b.stat(ctx, name); {
		case d == nil:
			return nothing, err
		case d.size == one.Size:
			return same, nil
		}
		return other, nil
	}
	has := nothing
	if one.Size > smallBlob {
		if has, err = compare(); err != nil || has == same {
			return err
		}
	}
	content, err := streams.NewStableFile(f)
	if err != nil {
		return err
	}
	p := &payload{content: content, size: one.Size}
	if one.Size > wholeBlob {
		if err := blob.Check(ctx, blob.In(content), one); err != nil {
			return err
		}
		return b.uploadBlob(ctx, name, p, has == nothing, progress)
	}
	sum := sha256.New()
	if err := p.hash(ctx, sum); err != nil || [sha256.Size]byte(sum.Sum(nil)) != one.SHA256 {
		return cmp.Or[error](blob.Check(ctx, blob.In(from), one), err, // the check says what is wrong
			fault.New(fault.Corrupt, "%s changed while it was read", from.Path(name)))
	}
	if has == nothing {
		err = b.uplink.carry(ctx, name, p.size, func(t *transfer) error {
			return b.commit(ctx, write{name: name, exclusive: true, send: b.sender(ctx, t, name, p, true),
				compare: compare})
		})
	}
	if has == other || errors.Is(err, backend.ErrExists) || errors.Is(err, errHidden) {
		err = b.overwrite(ctx, name, p)
	}
	if err == nil {
		progress(one.Size)
	}
	return err
}

func (b *Bucket) uploadBlob(ctx context.Context, name string, p *payload, isNew bool, progress func(int64)) error {
	var u *upload
	done := int64(0)
	put := func() (err error) {
		u, _, err = b.upload(ctx, name, p.content, p.size, func(n, _ int64) {
			progress(max(0, n-done))
			done = max(done, n)
		})
		return err
	}
	if err := put(); err != nil {
		return err
	}
	return backend.Resending(func() (err error) {
		defer b.release(ctx, &pending{upload: u})
		if err = u.complete(ctx, isNew); errors.Is(err, errHidden) {
			err = u.complete(ctx, false)
		}
		return err
	}, put)
}
