package restore

import (
	"context"
	"errors"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// foresee fills in the result of a dry run. For a moment inside an increment it reads that increment, and in a chain
// of repozo also those before it.
func (r *recovery) foresee(ctx context.Context) error {
	if err := r.estimate(ctx); err != nil || r.res.LastTID != 0 || r.At.TID == 0 {
		return err
	}
	ext, incs := filestorage.Extent{}, r.increments
	for ; len(incs) > 1 && incs[0].Entry != nil && incs[0].Entry.Data.LastTID <= r.At.TID; incs = incs[1:] {
		d := incs[0].Entry.Data
		ext.End, ext.Last, ext.Transactions = incs[0].End, d.LastTID, ext.Transactions+d.Transactions
	}
	ext, err := r.copyAfter(ctx, ext, incs, &streams.Sink{W: io.Discard}, &filestorage.Index{})
	switch {
	case err == nil:
		r.res.LastTID, r.res.LastTime, r.res.IsLastRead = ext.Last, ext.Last.Time(), true
		r.res.Size, r.res.Transactions = ext.End, ext.Transactions
	case r.isCopied, ctx.Err() != nil, errors.Is(err, fault.Corrupt) && !r.Unverified:
		return err
	default: // a file in an archive storage class is no fault of the site
		r.Log.Warn("the increment of the recovery point cannot be read: its last transaction is unknown", "err", err)
	}
	return nil
}

// estimate fills in the result from the entries, the lists of blobs and the journal, without reading the increments.
func (r *recovery) estimate(ctx context.Context) error {
	incs := r.increments
	last := incs[len(incs)-1]
	var live filestorage.Extent
	if catalog.IsJournal(last) { // it is in memory
		check := filestorage.NewChecker(last.File, last.Start)
		check.StopAfter = r.At.TID
		if err := r.catalog.Repo.Copy(ctx, last, check); err != nil {
			return err
		}
		live, incs = check.Extent(), incs[:len(incs)-1]
		r.res.Size, last = live.End, incs[len(incs)-1]
	}
	if last.Entry == nil {
		return nil
	}
	r.res.Transactions = live.Transactions
	for _, inc := range incs {
		if inc.Entry != nil {
			r.res.Transactions += inc.Entry.Data.Transactions
		}
	}
	tid := max(last.Entry.Data.LastTID, live.Last)
	if r.At.TID == 0 || tid <= r.At.TID {
		r.res.LastTID, r.res.LastTime = tid, tid.Time()
	}
	if r.Blobs.Directory == "" {
		return nil
	}
	n := int64(0)
	blobs := func(yield func(blob.Blob, error) bool) {
		n = 0 // a long list is read several times
		for b, err := range repository.AllBlobs(ctx, r.Source, r.chain) {
			if err == nil && (b.TID > tid || r.At.TID != 0 && b.TID > r.At.TID) {
				continue
			}
			n++
			if !yield(b, err) {
				return
			}
		}
	}
	_, size, err := repository.FindLackingBlobs(ctx, r.Source, nil, blobs, int(listedBlobs(r.chain)), r.lacks)
	r.res.Blobs = n - r.res.LackingBlobs
	r.res.BlobBytes = size
	return err
}
