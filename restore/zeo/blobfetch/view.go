package blobfetch

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// view is the repository as it was at one time. Later backups and prunes need a new one.
type view struct {
	search *catalog.BlobSearch
	// pruned is the error that retention has removed the chain, or its end. Without the chain, the search begins with
	// the next one.
	pruned error
}

func (f *Fetcher) newView(c *catalog.Catalog, chain repository.Chain) *view {
	read := func(ctx context.Context, lists []repository.Increment, blobs []blob.Blob) error {
		return f.readLists(ctx, c.Repo, lists, blobs)
	}
	return &view{search: c.SearchBlobs(chain.Increments, read)}
}

// refresh replaces a view, unless another goroutine has done that meanwhile. It returns the current one.
func (f *Fetcher) refresh(ctx context.Context, old *view) (*view, error) {
	select {
	case f.refreshing <- struct{}{}:
		defer func() { <-f.refreshing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if current := f.view.Load(); current != old {
		return current, nil
	}

	c, err := f.readCatalog(ctx)
	if err != nil {
		return nil, err
	}
	chain, err := c.Whole(ctx, c.ChainFrom(f.stamp))
	if err != nil {
		return nil, err
	}

	v := f.newView(c, chain)
	v.pruned = old.pruned
	if v.pruned == nil {
		if err := f.lease.Explain(ctx, fault.Gap); errors.Is(err, repository.ErrPruned) {
			v.pruned = err
		}
	}
	f.view.Store(v)
	return v, nil
}

// readCatalog fails for a repository without a chain, such as an empty mount point.
func (f *Fetcher) readCatalog(ctx context.Context) (*catalog.Catalog, error) {
	c, err := catalog.Read(ctx, f.source, catalog.Options{Skim: true})
	if err != nil {
		return nil, err
	}
	return c, c.Usable()
}

// describe returns a blob with its size and its hash, if any list has them.
func (f *Fetcher) describe(ctx context.Context, id blob.ID) (blob.Blob, error) {
	blobs := []blob.Blob{{ID: id}}
	v := f.view.Load()
	err := v.search.Describe(ctx, blobs)
	mayBeNewer := err == nil && blobs[0].State != blob.Stored
	mayBePruned := errors.Is(err, errOutdated) || fault.IsUnusable(err) || errors.Is(err, fs.ErrNotExist)
	if !mayBeNewer && !mayBePruned {
		return blobs[0], err
	}

	if v, err = f.refresh(ctx, v); err != nil {
		return blobs[0], err
	}
	err = v.search.Describe(ctx, blobs)
	if err == nil && blobs[0].State == unreadable {
		err = fault.New(errNoHash, "the %s cannot be verified: its blob list in %s is damaged or missing", id,
			f.source).Remedy("%s", fault.FromCopy(f.source.String()))
	}
	return blobs[0], err
}

// unreadable is the state of a blob whose hash may be in a damaged list, and is in no other one.
const unreadable blob.State = "unreadable"

// errNoHash is the kind of the error for such a blob.
var errNoHash = errors.New("no readable hash")

// describeAbsent returns the line of a blob that the repository has no file of, in the list of the increment with its
// transaction, or else the state unlisted. If the state is blob.Stored, the view is a new one: only that tells a loss
// from a prune.
func (f *Fetcher) describeAbsent(ctx context.Context, id blob.ID) (blob.Blob, error) {
	v := f.view.Load()
	listed, err := v.glance(ctx, id)
	if listed.State != blob.Stored && !errors.Is(err, errOutdated) {
		return listed, err
	}

	if v, err = f.refresh(ctx, v); err != nil {
		return listed, err
	}
	return v.glance(ctx, id)
}

func (v *view) glance(ctx context.Context, id blob.ID) (blob.Blob, error) {
	blobs := []blob.Blob{{ID: id, State: unlisted}}
	err := v.search.Glance(ctx, blobs)
	return blobs[0], err
}

// errOutdated is the error of a search that has met a list which retention has removed since the view was made.
var errOutdated = errors.New("prune has removed a blob list while it was needed; ask for the blob again")

// listsAtOnce is how many lists one search reads at the same time: each costs a round trip.
const listsAtOnce = 16

// readLists is the catalog.ListReader of a view.
func (f *Fetcher) readLists(ctx context.Context, repo *repository.Repository, lists []repository.Increment,
	blobs []blob.Blob) error {
	type result struct {
		lines
		err error
	}
	read := func(ctx context.Context, inc repository.Increment) (r result) {
		r.lines, r.err = f.table.once(ctx, inc, func(write listWriter) error {
			return f.readList(ctx, repo, inc, write)
		})
		return r
	}

	for _, list := range streams.Ahead(ctx, slices.Values(lists), listsAtOnce, read) {
		if list.err != nil && list.err != errDamagedList {
			return list.err
		}
		for i, b := range blobs {
			if b.State == blob.Stored {
				continue
			}
			line, found, err := list.find(b.ID)
			if err != nil {
				return err
			}
			switch {
			case list.err == errDamagedList:
				blobs[i].State = unreadable
			case found && (line.State == blob.Stored || b.State != unreadable):
				blobs[i] = line
			}
		}
	}
	return ctx.Err()
}

// readList writes the list of an increment from the first copy that has it intact. If it is damaged or lost in the
// repository, and no other copy gives it, the error is errDamagedList.
func (f *Fetcher) readList(ctx context.Context, repo *repository.Repository, inc repository.Increment,
	write listWriter) error {
	failure := write(repository.Blobs(ctx, f.source, inc))
	if failure == nil || ctx.Err() != nil || errors.Is(failure, errScratch) {
		return failure
	}
	if repo.PrunedUnder(ctx, failure) {
		return errOutdated
	}

	isDamaged := fault.IsUnusable(failure)
	if isDamaged {
		if _, err := f.readCatalog(ctx); err != nil {
			failure = err
			isDamaged = false
		}
		f.report(ctx, failure)
	}

	for other, err := range f.others(ctx) {
		if err == nil && write(repository.Blobs(ctx, other, inc)) == nil {
			f.options.Log.Warn("the repository cannot give a blob list: using another copy", "repository", f.source,
				"target", other, "err", failure)
			return nil
		}
	}
	if !isDamaged || ctx.Err() != nil {
		return failure
	}

	f.options.Log.Warn("a blob list cannot be read: using the later lists", "repository", f.source, "err", failure)
	return errDamagedList
}
