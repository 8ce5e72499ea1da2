package transport

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"iter"
	"path"
	"slices"
	"sync/atomic"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// sendEarlierBlobs sends the blobs that the repository got only after their chain had ended, as far as the target has
// that chain. It reads all lists, so it runs only at the first contact and when the repository's mark has changed. The
// target gets the mark last, for its own shipments. A run that dies has not recorded the mark, and is repeated.
func (s *shipment) sendEarlierBlobs(ctx context.Context) error {
	mark, err := repository.EarlierBlobsMark(ctx, s.Repository)
	if err != nil {
		return err
	}
	seen := hashOf(mark) // never "", which is the hint of a target that was not looked at
	if seen == s.hint.EarlierBlobs && s.sent != (history.Ref{}) {
		return nil
	}
	incs, err := s.withUnstoredBlobs(ctx)
	if err == nil && len(incs) > 0 {
		err = s.sendUnstored(ctx, incs)
		if err == nil && mark != "" {
			err = repository.MarkEarlierBlobs(ctx, s.target, mark)
		}
	}
	if err != nil {
		return fault.New(nil, "copying the blobs of earlier chains").Because(err).
			Keeping("all increments were shipped")
	}
	s.hint.EarlierBlobs = seen
	return nil
}

// withUnstoredBlobs returns the increments of the target whose lists have blobs without a content.
func (s *shipment) withUnstoredBlobs(ctx context.Context) (incs []repository.Increment, err error) {
	if _, err := s.Repository.List(ctx, path.Dir(blob.Store.Temp())); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	repo, err := repository.Open(ctx, s.Repository)
	if err != nil {
		return nil, err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return nil, err
	}
	for _, inc := range past.Increments {
		some := false
		for b, err := range repository.Blobs(ctx, s.Repository, inc) {
			if fault.IsUnusable(err) { // pruned, or for verify to report
				s.Log.Info("a blob list cannot be read: its earlier blobs are not shipped", "target", s.where,
					"err", err)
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
	there, err := s.log.Listing(ctx)
	return slices.DeleteFunc(incs, func(inc repository.Increment) bool {
		_, has := slices.BinarySearchFunc(there.Entries, inc.Entry.Name, history.Name.Compare)
		return !has || there.Removed(inc.Entry.Name)
	}), err
}

// sendUnstored sends those blobs of the increments that the repository has and the target does not.
func (s *shipment) sendUnstored(ctx context.Context, incs []repository.Increment) error {
	n := int64(0)
	for _, inc := range incs {
		count, _ := inc.BlobCount()
		n += count
	}
	listed := repository.AllBlobs(ctx, s.Repository, incs)
	lacking, _, err := repository.FindLackingBlobs(ctx, s.target, nil, blob.Without(listed, blob.InStore(listed)),
		int(n), func(blob.ID, error) {})
	if err != nil {
		return err
	}
	var sent atomic.Int64
	err = s.target.PutBlobs(ctx, s.measured(ctx, lacking), s.Repository, func(bytes int64) { sent.Add(bytes) })
	s.res.BlobBytes += sent.Load()
	return err
}

// measured yields those blobs that the repository has, with the size and the hash of their files.
func (s *shipment) measured(ctx context.Context, blobs iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	measure := func(id blob.ID) (b blob.Blob, err error) {
		f, err := blob.In(s.Repository).OpenBlob(ctx, id)
		if err != nil {
			return b, err
		}
		defer f.Close()
		sum := sha256.New()
		b.ID = id
		b.Size, err = io.Copy(sum, &streams.Meter{Ctx: ctx, R: f})
		sum.Sum(b.SHA256[:0])
		return b, err
	}
	return func(yield func(blob.Blob, error) bool) {
		for b, err := range blobs {
			if err == nil {
				if b, err = measure(b.ID); errors.Is(err, fs.ErrNotExist) {
					continue
				}
			}
			if !yield(b, err) || err != nil {
				return
			}
		}
	}
}
