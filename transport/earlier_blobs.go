package transport

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"path"
	"slices"
	"sync/atomic"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// sendEarlierBlobs sends the blobs that the repository got only after their chain had ended, as far as the target has
// that chain. It reads all lists, so it runs only at the first contact and when the repository's mark has changed. The
// target gets the mark last, for its own shipments. A run that dies has not recorded the mark, and is repeated.
func (bs *blobSender) sendEarlierBlobs(ctx context.Context, hint *hints.Target, targetLog *history.Log,
	state targetState) error {
	mark, err := repository.EarlierBlobsMark(ctx, bs.route.repo)
	if err != nil {
		return err
	}
	seen := hashOf(mark) // never "", which is the hint of a target that was not looked at
	if seen == hint.EarlierBlobs && state.isKnown {
		return nil
	}
	incs, err := bs.withUnstoredBlobs(ctx, targetLog)
	if err == nil && len(incs) > 0 {
		err = bs.sendUnstored(ctx, incs)
		if err == nil && mark != "" {
			err = repository.MarkEarlierBlobs(ctx, bs.route.target, mark)
		}
	}
	if err != nil {
		return fault.New(nil, "copying the blobs of earlier chains").Because(err).
			Keeping("all increments were shipped")
	}
	hint.EarlierBlobs = seen
	return nil
}

// withUnstoredBlobs returns the increments of the target whose lists have blobs without a content.
func (bs *blobSender) withUnstoredBlobs(ctx context.Context,
	targetLog *history.Log) (incs []repository.Increment, err error) {
	if _, err := bs.route.repo.List(ctx, path.Dir(blob.Store.Temp())); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	repo, err := repository.Open(ctx, bs.route.repo)
	if err != nil {
		return nil, err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return nil, err
	}
	for _, inc := range past.Increments {
		some := false
		for b, err := range repository.Blobs(ctx, bs.route.repo, inc) {
			if fault.IsUnusable(err) { // pruned, or for verify to report
				bs.route.logger.Info("a blob list cannot be read: its earlier blobs are not shipped",
					"target", bs.route.where, "err", err)
				some = false
				break
			}
			if err != nil {
				return nil, err
			}
			some = some || b.State != blob.Stored
		}
		if some {
			incs = append(incs, inc)
		}
	}
	if len(incs) == 0 {
		return nil, nil
	}
	there, err := targetLog.Listing(ctx)
	return slices.DeleteFunc(incs, func(inc repository.Increment) bool {
		_, has := slices.BinarySearchFunc(there.Entries, inc.Entry.Name, history.Name.Compare)
		return !has || there.Removed(inc.Entry.Name)
	}), err
}

// sendUnstored sends those blobs of the increments that the repository has and the target does not.
func (bs *blobSender) sendUnstored(ctx context.Context, incs []repository.Increment) error {
	n := int64(0)
	for _, inc := range incs {
		count, _ := inc.BlobCount()
		n += count
	}
	listed := repository.AllBlobs(ctx, bs.route.repo, incs)
	unstored := blob.Without(listed, blob.InStore(listed))
	lacking, _, err := repository.FindLackingBlobs(ctx, bs.route.target, nil, unstored, int(n),
		func(blob.ID, error) {})
	if err != nil {
		return err
	}
	var sent atomic.Int64
	err = bs.route.target.PutBlobs(ctx, bs.measured(ctx, lacking), bs.route.repo,
		func(bytes int64) { sent.Add(bytes) })
	bs.sent += sent.Load()
	return err
}

// measured yields those blobs that the repository has, with the size and the hash of their files.
func (bs *blobSender) measured(ctx context.Context, blobs iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for b, err := range blobs {
			if err == nil {
				if b, err = heal.MeasureBlob(ctx, bs.route.repo, b.ID); errors.Is(err, fs.ErrNotExist) {
					continue
				}
			}
			if !yield(b, err) || err != nil {
				return
			}
		}
	}
}
