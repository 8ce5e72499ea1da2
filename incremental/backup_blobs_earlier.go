package incremental

import (
	"context"
	"errors"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// bringEarlier brings the blobs that only earlier chains name, and that no run could bring before a pack ended them:
// <directory>.old has them until the next pack begins. No increment can list them any more, so recover and verify find
// them by their names, and shipments by a mark. It reads all lists, and runs only when findUnstored has read those of
// the newest chain.
func (b *backup) bringEarlier(ctx context.Context) {
	if !b.searched {
		return
	}
	n, has, err := b.copyEarlier(ctx)
	if has { // also if none is new: the run that copied them may have died
		b.announce()
		err = errors.Join(err, b.change(func() error {
			return repository.MarkEarlierBlobs(ctx, b.Repository, b.id+"\n")
		}))
	}
	if n > 0 {
		b.Log.Info("copied blobs of earlier chains", "repository", b.Repository, "blobs", n)
	}
	if err != nil && ctx.Err() == nil {
		b.Log.Warn("cannot copy blobs of earlier chains; zodbrepl backup --deep tries again", "repository",
			b.Repository, "err", err)
	}
}

// copyEarlier returns how many blobs it has copied, and whether the repository has any that no list has as stored.
func (b *backup) copyEarlier(ctx context.Context) (n int, has bool, err error) {
	if err := b.list(ctx); err != nil {
		return 0, false, err
	}
	past, err := b.repo.Past(ctx)
	if err != nil {
		return 0, false, err
	}
	store, err := blob.Open(string(b.Repository), blob.Store)
	if err != nil {
		return 0, false, err
	}
	defer store.Close()
	from, err := openBlobs(b.Blobs.Directory, b.live)
	if err != nil {
		return 0, false, err
	}
	defer from.Close()
	lacking := func(yield func(blob.Blob, error) bool) {
		for bl, err := range repository.AllBlobs(ctx, b.Repository, past.Increments) {
			if (err != nil || bl.State != blob.Stored) && !yield(bl, err) {
				return
			}
		}
	}
	o := blob.Options{Link: b.Blobs.Link, Progress: func(int64) { b.Moved() }}
	for bl, perr := range store.Put(ctx, lacking, from, o) {
		lacks := bl.State == blob.Missing || errors.Is(perr, fault.Corrupt)
		if perr != nil && !lacks {
			return n, has, perr
		}
		if has = has || perr == nil; perr == nil && bl.State == blob.Stored { // else the repository had it
			n++
		}
	}
	return n, has, nil
}
