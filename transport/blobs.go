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
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// blobSender copies blobs to a target. After sendEarly, a goroutine owns its other fields until awaitEarly returns.
type blobSender struct {
	route    route
	progress *progressMeter

	sent     int64               // bytes
	early    func() history.Name // see awaitEarly; nil before sendEarly
	earlyErr error               // why the target has not stored the early blobs
	// known are the increments whose blobs this run has sent or found, from its last full backup on.
	known []repository.Increment
}

// sendEarly begins to send the blobs of the newest full, with which a new target begins. They take longest and need
// no log: so they need not wait until there is one.
func (bs *blobSender) sendEarly(ctx context.Context, own *history.Log, chain history.Name) {
	bs.awaitEarly()
	full, err := own.Read(ctx, chain)
	if err == nil {
		_, err = repository.IncrementOf(full)
	}
	if err != nil { // the judge leads to the reason
		return
	}
	bs.early = inBackground(func() history.Name {
		if err := bs.sendBlobs(ctx, []history.Record{full}); err == nil {
			return full.Name
		} else if !errors.Is(err, errUnsendable) { // a second try would skip the blobs that are there, durable or not
			bs.earlyErr = err
		}
		return history.Name{}
	})
}

// awaitEarly waits for the blobs of sendEarly, and returns the full backup that lists them if all have arrived.
func (bs *blobSender) awaitEarly() history.Name {
	if bs.early == nil {
		return history.Name{}
	}
	return bs.early()
}

// sendBatch sends the blobs of a batch, except those that sendEarly has sent.
func (bs *blobSender) sendBatch(ctx context.Context, batch []history.Record) error {
	early := bs.awaitEarly()
	if bs.earlyErr != nil {
		return bs.earlyErr
	}
	rest := slices.DeleteFunc(slices.Clone(batch), func(r history.Record) bool { return r.Name == early })
	return bs.sendBlobs(ctx, rest)
}

// sendBlobs sends the blobs that the increments of a batch list, before any of the lists gets its name. A run that
// dies leaves whole blobs, which the next one finds, and unfinished files, which it writes anew or resumes.
func (bs *blobSender) sendBlobs(ctx context.Context, batch []history.Record) error {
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
	there, err := bs.blobsThere(ctx, batch[0])
	if err != nil {
		return err
	}
	var done atomic.Int64
	what := fault.Count(count, "blob")
	missing := blob.InStore(blob.Without(repository.AllBlobs(ctx, bs.route.repo, lists), there))
	err = bs.route.target.PutBlobs(ctx, missing, bs.route.repo, func(bytes int64) {
		bs.progress.report(what, min(done.Add(bytes), size), size)
	})
	bs.sent += done.Load()
	if fault.IsUnusable(err) {
		err = fault.New(errUnsendable, "").Because(err)
	}
	switch {
	case err != nil:
	case lists[0].Kind == history.Full:
		bs.known = lists
	case bs.known != nil:
		bs.known = append(bs.known, lists...)
	}
	return err
}

// blobsThere returns what the target has of the blobs that a full lists. Those may be all of a site: so its store is
// listed, and not asked for each of them. What it has lost, or has with another size, it gets again. A run
// lists the store once: a later full backup has few blobs that the chain before it does not have.
func (bs *blobSender) blobsThere(ctx context.Context, r history.Record) (iter.Seq2[blob.Blob, error], error) {
	if r.Kind != history.Full || r.Data.Blobs == nil {
		return blob.Each(nil), nil
	}
	isUnreadable := func(inc repository.Increment) bool {
		return repository.CheckBlobs(ctx, bs.route.repo, inc) != nil
	}
	if bs.known != nil && !slices.ContainsFunc(bs.known, isUnreadable) { // a prune may have removed the lists
		return blob.InStore(repository.AllBlobs(ctx, bs.route.repo, bs.known)), nil
	}
	if _, err := bs.route.target.List(ctx, path.Dir(blob.Store.Temp())); errors.Is(err, fs.ErrNotExist) {
		return blob.Each(nil), nil // one question, and not one for each directory of a new store
	}
	inc, err := repository.IncrementOf(r)
	if err != nil {
		return nil, err
	}
	list := blob.InStore(repository.Blobs(ctx, bs.route.repo, inc))
	lacking, _, err := repository.FindLackingBlobs(ctx, bs.route.target, nil, list, int(r.Data.Blobs.Count),
		func(blob.ID, error) {})
	if err != nil {
		return nil, err
	}
	return blob.Without(list, lacking), nil
}
