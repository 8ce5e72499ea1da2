package backfill

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// blobIndex knows which blobs a copy has. It lists each directory when it is first asked about it.
type blobIndex struct {
	src  backend.Source
	dirs map[string][]indexed // sorted
}

// indexed takes 24 bytes.
type indexed struct {
	blob.ID
	size     uint32 // its low bits
	isLocked bool   // by this run
}

func newBlobIndex(src backend.Source) *blobIndex {
	return &blobIndex{src: src, dirs: map[string][]indexed{}}
}

func dirOf(id blob.ID) string { return path.Dir(blob.Store.Path(id.OID, id.TID)) }

// find returns nil if the copy does not have a blob, or has it with another size. The result is valid until add.
func (x *blobIndex) find(ctx context.Context, b blob.Blob) (*indexed, error) {
	dir := dirOf(b.ID)
	if _, isListed := x.dirs[dir]; !isListed {
		entries, err := dirlimit.ListIfAny(ctx, x.src, dir)
		if err != nil {
			return nil, err
		}
		x.dirs[dir] = indexOf(entries)
	}
	i, ok := slices.BinarySearchFunc(x.dirs[dir], b.ID, indexed.Compare)
	if !ok || b.State == blob.Stored && x.dirs[dir][i].size != uint32(b.Size) {
		return nil, nil
	}
	return &x.dirs[dir][i], nil
}

func indexOf(entries []fs.DirEntry) []indexed {
	all := make([]indexed, 0, len(entries))
	for _, e := range entries {
		var id blob.ID
		_, _ = fmt.Sscanf(e.Name(), "%x.%x", &id.OID, &id.TID) // another file does not have the name of the result
		fi, err := e.Info()
		if err == nil && fi.Mode().IsRegular() && path.Base(blob.Store.Path(id.OID, id.TID)) == e.Name() {
			all = append(all, indexed{ID: id, size: uint32(fi.Size())})
		}
	}
	slices.SortFunc(all, func(a, b indexed) int { return a.Compare(b.ID) })
	return all
}

// add records a blob that this run has sent, after find has missed it.
func (x *blobIndex) add(b blob.Blob) {
	dir := dirOf(b.ID)
	i, _ := slices.BinarySearchFunc(x.dirs[dir], b.ID, indexed.Compare)
	x.dirs[dir] = slices.Insert(x.dirs[dir], i, indexed{b.ID, uint32(b.Size), true})
}

// blobSender copies the blobs that the target is missing.
type blobSender struct {
	files *copier
	there *blobIndex
}

// BlobsAtOnce is how many blobs of an increment wait in memory for their request. Tests change it.
var BlobsAtOnce = 1 << 15

// blobBatch has blobs that need a request.
type blobBatch struct {
	missing  []blob.Blob
	unlocked []blob.ID // the target has them, with a lock that may end too soon for this chain
}

// blobNeeds is the result of comparing the list of an increment with the target.
type blobNeeds struct {
	inc    repository.Increment
	donors []*donor // of its list

	bytes  int64     // that the missing blobs take in the target
	last   blobBatch // the only one, unless isLong
	isLong bool      // there are several batches, so send compares the list again
}

// needs compares the list of an increment with the target.
func (s blobSender) needs(ctx context.Context, inc repository.Increment, donors []*donor) (blobNeeds, error) {
	return s.compare(ctx, inc, donors, func(blobBatch) error { return nil })
}

// compare is needs that calls use with each batch before the last. After a damaged list it begins again with the next
// donor.
func (s blobSender) compare(ctx context.Context, inc repository.Increment, donors []*donor,
	use func(blobBatch) error) (n blobNeeds, _ error) {
	var failure error // not of the list
	err := firstOf(ctx, donors, func(d *donor) error {
		n = blobNeeds{inc: inc, donors: donors}
		for b, err := range repository.Blobs(ctx, d.place, inc) {
			if err != nil {
				return err
			}
			if failure = s.add(ctx, &n, b, use); failure != nil {
				return nil
			}
		}
		return nil
	})
	if err := cmp.Or(failure, err); err != nil {
		return n, err
	}

	err = n.endBatch(ctx)
	return n, err
}

// add puts a blob into the last batch if it needs a request. A full batch goes to use first.
func (s blobSender) add(ctx context.Context, n *blobNeeds, b blob.Blob, use func(blobBatch) error) error {
	if len(n.last.missing)+len(n.last.unlocked) == BlobsAtOnce {
		if err := n.endBatch(ctx); err != nil {
			return err
		}
		if err := use(n.last); err != nil {
			return err
		}
		n.last = blobBatch{}
		n.isLong = true
	}

	found, err := s.there.find(ctx, b)
	switch {
	case err != nil:
		return err
	case found == nil:
		n.last.missing = append(n.last.missing, b)
	case s.files.locks != nil && !found.isLocked:
		n.last.unlocked = append(n.last.unlocked, b.ID)
	}
	return nil
}

// endBatch reduces the missing blobs of the last batch to those that can be sent, and counts their size.
func (n *blobNeeds) endBatch(ctx context.Context) (err error) {
	n.last.missing, err = withContent(ctx, n.last.missing, n.donors)
	for _, b := range n.last.missing {
		n.bytes += reserve.Stored(b.Size)
	}
	return err
}

// withContent returns the blobs that can be sent. A list may have one without a hash, which a later backup has stored.
func withContent(ctx context.Context, listed []blob.Blob, donors []*donor) ([]blob.Blob, error) {
	stored := listed[:0]
	for _, b := range listed {
		for _, d := range donors {
			if b.State == blob.Stored {
				break
			}
			found, err := d.blobs.find(ctx, b)
			if found != nil {
				b, err = heal.MeasureBlob(ctx, d.place, b.ID)
			}
			if err != nil {
				return nil, unsendable(err)
			}
		}
		if b.State == blob.Stored {
			stored = append(stored, b)
		}
	}
	return stored, nil
}

// send copies the missing blobs of an increment, and extends the locks of the others.
func (s blobSender) send(ctx context.Context, n blobNeeds, donors []*donor) (err error) {
	send := func(batch blobBatch) error { return s.sendBatch(ctx, batch, donors) }
	if n.isLong {
		if n, err = s.compare(ctx, n.inc, n.donors, send); err != nil {
			return err
		}
	}
	return send(n.last)
}

func (s blobSender) sendBatch(ctx context.Context, n blobBatch, donors []*donor) error {
	put := func(ctx context.Context, b blob.Blob) error {
		return s.files.copy(ctx, &transfer{File: heal.BlobOf(b), donors: donors, isBlob: true})
	}
	window := streams.Window{Jobs: filesAtOnce, Overtaking: 512 * filesAtOnce}
	for b, err := range streams.InWindow(ctx, slices.Values(n.missing), window, put) {
		if err != nil {
			return err
		}
		s.there.add(b)
	}

	lock := func(ctx context.Context, id blob.ID) error {
		return s.files.extendLock(ctx, blob.Store.Path(id.OID, id.TID))
	}
	for id, err := range streams.Ahead(ctx, slices.Values(n.unlocked), filesAtOnce, lock) {
		if err != nil {
			return err
		}
		if i, ok := slices.BinarySearchFunc(s.there.dirs[dirOf(id)], id, indexed.Compare); ok {
			s.there.dirs[dirOf(id)][i].isLocked = true
		}
	}
	return ctx.Err()
}
