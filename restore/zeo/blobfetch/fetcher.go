// Package blobfetch reads single blobs of one Data.fs from its backups, for as long as a server runs.
//
//	f, err := blobfetch.New(ctx, catalog, chain, blobfetch.Options{Scratch: "/var/tmp", Log: log})
//	...
//	defer f.Close()
//	content, err := f.Open(ctx, oid, tid)
//
// The caller gets a blob only after all of it was compared with the hash in its list. Until then the content waits in
// a file without a name, which ends when the caller closes it. A blob list is read when a blob needs it, and only
// once. No failure to reach a copy is remembered, so the next request tries again.
package blobfetch

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/durable"
)

// Options are those of New. Scratch, Reserve and Log are required.
type Options struct {
	// Scratch is the directory of the blobs that are being verified, and of the lines of the lists that were read.
	Scratch string
	// Reserve returns what the site needs on the disk of Scratch. A blob leaves min-free of that: see reserve.Urgent.
	Reserve func() reserve.Reserve
	Log     *slog.Logger
	// Others yields the other copies of the repository, each open during its turn; nil: there are none. They are read
	// only for a file that the repository cannot give.
	Others func(context.Context) iter.Seq2[backend.Source, error]
	// Damaged gets the error about each damaged or lost file, once; may be nil.
	Damaged func(context.Context, error)
}

// Fetcher reads the blobs of a chain, and asks prune to keep that chain. Several goroutines may use it.
type Fetcher struct {
	options Options
	source  backend.Source
	stamp   repository.Stamp // of the chain
	lease   *repository.Lease
	table   *table

	view       atomic.Pointer[view]
	refreshing chan struct{} // has an element while the view is replaced
	reported   sync.Map      // has the texts of the errors that Options.Damaged has got
}

// New returns a fetcher for a whole chain of a catalog, which nothing else may use afterwards. It reads no list.
func New(ctx context.Context, c *catalog.Catalog, chain repository.Chain, o Options) (*Fetcher, error) {
	file, err := durable.CreateUnnamed(o.Scratch)
	if err != nil {
		return nil, unusableScratch(o.Scratch, err)
	}

	f := &Fetcher{options: o, source: c.Source(), stamp: chain.Stamp, table: newTable(file, o.Scratch),
		lease: repository.NewLease(ctx, c.Source(), chain.Increments...), refreshing: make(chan struct{}, 1)}
	f.view.Store(f.newView(c, chain))
	if chain.Stamp != c.Newest().Stamp { // the next prune may remove it
		f.lease.Renew(ctx)
	}
	return f, nil
}

// Close ends the lease, and frees the scratch space.
func (f *Fetcher) Close() {
	f.lease.Release()
	f.table.file.Close()
}

// Open returns the verified content of a blob, from the first copy that has it intact. A blob of which no backup
// has recorded a hash yet is returned with a warning; one whose hash may be in a damaged list is not. The error
// matches fs.ErrNotExist only if it is known that no copy has the blob.
func (f *Fetcher) Open(ctx context.Context, oid filestorage.OID, tid filestorage.TID) (io.ReadCloser, error) {
	id := blob.ID{OID: oid, TID: tid}
	var failures []failure
	for source, err := range f.copies(ctx) {
		var content *os.File
		if err == nil {
			content, err = f.fetch(ctx, source, id)
		}

		switch {
		case err == nil:
			f.warnOfReplacement(ctx, id, source, failures)
			return content, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, errScratch), errors.Is(err, errNoHash): // another copy would fail in the same way
			return nil, err
		}
		failures = append(failures, failure{source, err})
	}
	return nil, f.explain(ctx, id, failures)
}

// copies yields the repository, and then the other copies.
func (f *Fetcher) copies(ctx context.Context) iter.Seq2[backend.Source, error] {
	return func(yield func(backend.Source, error) bool) {
		if yield(f.source, nil) {
			f.others(ctx)(yield)
		}
	}
}

func (f *Fetcher) others(ctx context.Context) iter.Seq2[backend.Source, error] {
	return func(yield func(backend.Source, error) bool) {
		if f.options.Others == nil {
			return
		}
		for other, err := range f.options.Others(ctx) {
			if (err != nil || other.String() != f.source.String()) && !yield(other, err) {
				return
			}
		}
	}
}

// errAbsent is the error of a copy that has no file of a blob.
var errAbsent = errors.New("no such blob")

// fetch returns the content that one copy has of a blob. It looks for the hash only if the copy has the file: a blob
// that was never backed up would cost the lists of all chains.
func (f *Fetcher) fetch(ctx context.Context, source backend.Source, id blob.ID) (_ *os.File, err error) {
	stored, err := blob.In(source).OpenBlob(ctx, id)
	if errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fault.Unreachable) {
		return nil, errAbsent
	}
	if err != nil {
		return nil, err
	}

	content, got, err := f.download(ctx, stored)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			content.Close()
		}
	}()

	listed, err := f.describe(ctx, id)
	switch {
	case err != nil:
		return nil, err
	case listed.State != blob.Stored:
		f.options.Log.Warn("a blob is not verified: no backup has recorded its hash", "repository", source,
			"oid", id.OID, "tid", id.TID)
	case got.Size != listed.Size || got.SHA256 != listed.SHA256:
		return nil, damagedBlob(source, id)
	}
	return content, nil
}

// download copies a stored blob into a file without a name, and closes it. It returns that file at its beginning, with
// the size and the hash of the content.
func (f *Fetcher) download(ctx context.Context, stored io.ReadCloser) (_ *os.File, got blob.Blob, err error) {
	defer stored.Close()
	content, err := durable.CreateUnnamed(f.options.Scratch)
	if err != nil {
		return nil, got, unusableScratch(f.options.Scratch, err)
	}

	from := &streams.Meter{Ctx: ctx, R: stored, Sum: sha256.New()}
	to := &streams.Sink{W: io.NewOffsetWriter(content, 0)}
	got.Size, err = f.copyWithinReserve(to, from)
	if to.Err != nil {
		err = unusableScratch(f.options.Scratch, to.Err)
	}
	if err != nil {
		content.Close()
		return nil, got, err
	}

	from.Sum.Sum(got.SHA256[:0])
	return content, got, nil
}

// checkEvery is how many bytes of a blob are written between two checks of the free space.
const checkEvery = 1 << 20

// copyWithinReserve is io.Copy into the scratch directory. It fails before the blobs of all clients fill that disk.
func (f *Fetcher) copyWithinReserve(to io.Writer, from io.Reader) (size int64, _ error) {
	dir := f.options.Scratch
	before, _ := diskspace.At(dir) // an unknown disk lacks nothing
	for {
		n, err := io.CopyN(to, from, checkEvery)
		size += n
		if err == io.EOF {
			return size, nil
		}
		if err != nil {
			return size, err
		}

		left := f.options.Reserve().Left(reserve.Urgent, before.Free)
		if now, _ := diskspace.At(dir); now.Lacks(left) {
			return size, unusableScratch(dir, errors.New("its last free space is reserved for the site (min-free)"))
		}
	}
}

func damagedBlob(source backend.Source, id blob.ID) error {
	err := fault.New(fault.Corrupt, "the %s in %s is damaged: it does not have the SHA-256 that was backed up", id,
		source).Remedy("%s", fault.FromCopy(source.String()))
	return backend.Damaged(source.String(), extent.MarkFile(err, blob.Store.Path(id.OID, id.TID)))
}

// errScratch is the kind of the errors of unusableScratch.
var errScratch = errors.New("unusable scratch directory")

// unusableScratch has the cause as text: a scratch directory that does not exist is no missing blob or list.
func unusableScratch(dir string, err error) error {
	return fault.New(errScratch, "the scratch directory %s: %v", dir, err).
		Remedy("give a directory that has free space and that this user may write to: --scratch DIR")
}
