package transport

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"path"
	"sync/atomic"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// sendEarly begins to send the blobs of the newest full, with which a new target begins. They take longest and need
// no log: so they need not wait until there is one.
func (s *shipment) sendEarly(ctx context.Context) {
	s.early()
	full, err := s.own.Read(ctx, s.from.Chain)
	if err == nil {
		_, err = repository.IncrementOf(full)
	}
	if err != nil { // the judge leads to the reason
		return
	}
	s.early = inBackground(func() history.Name {
		if err := s.sendBlobs(ctx, []history.Record{full}); err == nil {
			return full.Name
		} else if !errors.Is(err, errUnsendable) { // a second try would skip the blobs that are there, durable or not
			s.earlyErr = err
		}
		return history.Name{}
	})
}

// sendBlobs sends the blobs that the increments of a batch list, before any of the lists gets its name. A run that
// dies leaves whole blobs, which the next one finds, and unfinished files, which it writes anew or resumes.
func (s *shipment) sendBlobs(ctx context.Context, batch []history.Record) error {
	var lists []repository.Increment
	count, size := int64(0), int64(0)
	for _, r := range batch {
		if r.Data == nil || r.Data.Blobs == nil {
			continue
		}
		inc, _ := repository.IncrementOf(r) // it was checked
		lists = append(lists, inc)
		count += r.Data.Blobs.Count
		size += r.Data.Blobs.Bytes
	}
	if len(lists) == 0 {
		return nil
	}
	there, err := s.blobsThere(ctx, batch[0])
	if err != nil {
		return err
	}
	var done atomic.Int64
	what := fault.Count(count, "blob")
	err = s.target.PutBlobs(ctx, blob.InStore(blob.Without(repository.AllBlobs(ctx, s.Repository, lists), there)),
		s.Repository, func(bytes int64) {
			s.report(what, min(done.Add(bytes), size), size)
		})
	s.res.BlobBytes += done.Load()
	if fault.IsUnusable(err) {
		err = fault.New(errUnsendable, "").Because(err)
	}
	return err
}

// blobsThere returns what the target has of the blobs that a full lists. Those may be all of a site: so its store is
// listed, and not asked for each of them. What it has lost, or has with another size, it gets again.
func (s *shipment) blobsThere(ctx context.Context, r history.Record) (iter.Seq2[blob.Blob, error], error) {
	if r.Kind != history.Full || r.Data.Blobs == nil {
		return blob.Each(nil), nil
	}
	if _, err := s.target.List(ctx, path.Dir(blob.Store.Temp())); errors.Is(err, fs.ErrNotExist) {
		return blob.Each(nil), nil // one question, and not one for each directory of a new store
	}
	inc, err := repository.IncrementOf(r)
	if err != nil {
		return nil, err
	}
	list := blob.InStore(repository.Blobs(ctx, s.Repository, inc))
	lacking, _, err := repository.FindLackingBlobs(ctx, s.target, nil, list, int(r.Data.Blobs.Count),
		func(blob.ID, error) {})
	if err != nil {
		return nil, err
	}
	return blob.Without(list, lacking), nil
}
