package restore

import (
	"context"
	"slices"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
)

// evidence returns what shows the blobs of transformed records. These are the lists of the chain, and those of later
// chains, which may have blobs that were first backed up after a pack. The blob directory counts too: a blob that no
// backup has must stay there.
func (r *recovery) evidence(ctx context.Context) blob.Evidence {
	if r.Blobs.Directory == "" {
		return nil
	}
	later := blob.Each(nil)
	if r.unverified == nil {
		later = r.listsOf(ctx, r.plan.Later())
	}
	readable := func(yield func(blob.Blob, error) bool) {
		for b, err := range later {
			if err != nil && ctx.Err() == nil {
				r.Log.Warn("a blob list of a later chain cannot be read: blobs that only those lists have are not "+
					"recovered", "err", err)
				return
			}
			if !yield(b, err) {
				return
			}
		}
	}
	listed := repository.InList(blob.Merge(r.lists(ctx, r.chain), readable))
	if r.Blobs.SkipMissing { // a list may be unreadable
		listed = listed.Or(repository.InStore(ctx, r.Source))
	}
	return listed.Or(blob.InDirectory(r.Blobs.Directory).IfPresent())
}

// warnOfTransformed warns if the records may refer to blobs that the recovery cannot find.
func (r *recovery) warnOfTransformed(ctx context.Context) {
	listsBlobs := func(inc repository.Increment) bool { n, _ := inc.BlobCount(); return n > 0 }
	switch {
	case !r.named.Transformed():
	case slices.ContainsFunc(r.chain, listsBlobs):
	case !r.hasLists(ctx):
		r.Log.Warn("the Data.fs has transformed records, which may refer to blobs, and the repository lists none; "+
			"back up with --blobs, or give --no-blobs if the database has no blobs", "repository", r.Source)
	case r.named.Len() > 0:
		r.Log.Warn("this chain was backed up without the blobs of its transformed records: only the blobs that a "+
			"later chain has are recovered", "repository", r.Source, "chain", r.res.Chain)
	}
}

// hasLists reports whether any chain may list a blob.
func (r *recovery) hasLists(ctx context.Context) bool {
	if r.catalog == nil { // see rescue
		return false
	}
	incs, err := r.catalog.WithBlobs(ctx, r.catalog.Chains)
	return len(incs) > 0 || err != nil
}
