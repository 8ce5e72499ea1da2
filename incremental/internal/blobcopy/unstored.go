package blobcopy

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// FindUnstored finds the blobs that the chain up to prev names and the repository does not have: those of backups
// without a blob directory, those that repozo made, and those that the directory lacked then and has now. With
// Options.Deep these are also those that the repository has lost or that are damaged. The next delta copies and lists
// them, an empty one if nothing was committed: so they reach the targets and the standbys, too.
//
// data begins with the bytes of the chain. With isStrict, a damaged header in them is an error.
func (c *Copier) FindUnstored(ctx context.Context, data *filestorage.File, prev repository.Increment, isStrict bool) (
	found blob.IDList, err error) {
	last := prev.Entry.Ref()
	if c.Directory == "" || c.Hint.Blobs == last && c.Hint.Examined == last && !c.Deep && !c.isBack() {
		return found, nil
	}
	c.searched = true
	chain, _, err := repository.ChainTo(ctx, c.History, prev)
	if err != nil {
		return found, err
	}
	store, from, closeBoth, err := c.openBoth()
	if err != nil {
		return found, err
	}
	defer closeBoth()
	unstored := errors.New("unstored")
	look := func(ctx context.Context, bl blob.Blob) error {
		has, err := true, error(nil)
		switch {
		case bl.State == blob.Elsewhere:
			has = false
		case bl.State == blob.Missing || bl.State == blob.Packed:
			has = !from.hasAny(bl.ID)
		case bl.State == blob.Stored && c.Deep:
			c.noteLarger(from, bl)
			has, err = c.isStored(ctx, store, bl)
		}
		if err == nil && !has {
			err = unstored
		}
		return err
	}
	var lacking []blob.ID
	for bl, err := range blob.Parallel(ctx, repository.AllBlobs(ctx, c.Repository, chain), blobstore.Jobs, look) {
		switch {
		case err == unstored:
			found.Add(bl.ID)
		case err != nil:
			return found, err
		case bl.State == blob.Missing && len(lacking) < namedLacking:
			lacking = append(lacking, bl.ID)
		}
	}
	if err := c.findUnlisted(ctx, data, chain, prev.End, isStrict, &found); err != nil {
		return found, err
	}
	c.Hint.Lacking = lacking
	if found.Len() == 0 {
		c.Hint.Blobs, c.Hint.Examined = last, last
	}
	return found, nil
}

// isBack reports whether the blob directory has a blob that it lacked.
func (c *Copier) isBack() bool {
	if len(c.Hint.Lacking) == 0 {
		return false
	}
	from, err := c.open()
	if err != nil {
		return false // new blobs alone need it
	}
	defer from.Close()
	return from.hasAny(c.Hint.Lacking...)
}

// findUnlisted adds the blobs to found that the chain names and does not list. Those are blobs of transformed
// records in increments that were made without the blob directory, by repozo, or by a release that did not look for
// them. It reads Data.fs from the end of the last increment that this host has examined; with Options.Deep from
// its beginning.
func (c *Copier) findUnlisted(ctx context.Context, data *filestorage.File, chain []repository.Increment, end int64,
	isStrict bool, found *blob.IDList) error {
	from := data.First()
	examined := func(inc repository.Increment) bool { return inc.Entry != nil && inc.Entry.Ref() == c.Hint.Examined }
	if i := slices.IndexFunc(chain, examined); i >= 0 && !c.Deep {
		from = max(from, chain[i].End)
	}
	if from >= end {
		return nil
	}
	named := repository.BlobNames{Judge: data.BlobJudge(), Evidence: c.Evidence()}
	check := filestorage.NewChecker(data.Name(), from)
	check.OnRecord = named.Add
	if !isStrict {
		salvage.Continue(check)
	}
	if err := data.Feed(ctx, check, end); err != nil {
		return c.Unreadable(data, err)
	}
	for bl, err := range blob.Without(named.All(), repository.AllBlobs(ctx, c.Repository, chain)) {
		if err != nil {
			return err
		}
		found.Add(bl.ID)
	}
	return nil
}

// bringEarlier brings the blobs that only earlier chains name, and that no run could bring before a pack ended them:
// <directory>.old has them until the next pack begins. No increment can list them any more, so recover and verify find
// them by their names, and shipments by a mark. It reads all lists, and runs only when FindUnstored has read those of
// the newest chain.
func (c *Copier) bringEarlier(ctx context.Context) {
	if !c.searched {
		return
	}
	n, has, err := c.copyEarlier(ctx)
	if has { // also if none is new: the run that copied them may have died
		err = errors.Join(err, c.Change(func() error {
			return repository.MarkEarlierBlobs(ctx, c.Repository, c.Run+"\n")
		}))
	}
	if n > 0 {
		c.Log.Info("copied blobs of earlier chains", "repository", c.Repository, "blobs", n)
	}
	if err != nil && ctx.Err() == nil {
		c.Log.Warn("cannot copy blobs of earlier chains; zodbrepl backup --deep tries again", "repository",
			c.Repository, "err", err)
	}
}

// copyEarlier returns how many blobs it has copied, and whether the repository has any that no list has as stored.
func (c *Copier) copyEarlier(ctx context.Context) (n int, has bool, err error) {
	repo, err := repository.Open(ctx, c.Repository)
	if err != nil {
		return 0, false, err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return 0, false, err
	}
	store, from, closeBoth, err := c.openBoth()
	if err != nil {
		return 0, false, err
	}
	defer closeBoth()
	lacking := func(yield func(blob.Blob, error) bool) {
		for bl, err := range repository.AllBlobs(ctx, c.Repository, past.Increments) {
			if (err != nil || bl.State != blob.Stored) && !yield(bl, err) {
				return
			}
		}
	}
	o := blob.Options{Link: c.Link, Progress: func(int64) { c.Moved() }}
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
