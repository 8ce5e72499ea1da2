package repair

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
)

const blobJobs = 16 // blobs that are read at once: most are small

// blobs reads every blob that the backups of Data.fs list, and restores those that are missing or differ. A crash
// leaves what blob.Tree.Put does.
func (r *dataRepair) blobs(ctx context.Context, found scrub.Result, data *filestorage.File,
	structure filestorage.FileReport) error {
	if r.Blobs == "" {
		return nil
	}
	tree, err := r.openBlobs()
	if err != nil {
		return fault.New(nil, "the blob directory %s", r.Blobs).Because(err).Keeping("no blob was changed")
	}
	defer tree.Close()
	before, last := r.res.left, structure.LastTID
	if structure.IsDamaged() { // it has later transactions, which cannot be reached
		last = ^filestorage.TID(0)
	}
	bad, err := r.damagedBlobs(ctx, tree, found.Increments, last)
	if err == nil {
		err = r.restoreBlobs(ctx, tree, bad)
	}
	if err == nil && structure.End > found.End {
		err = r.checkNewBlobs(ctx, tree, data, found.End, structure.End)
	}
	if err != nil {
		return fault.New(nil, "repairing the blobs in %s", r.Blobs).Because(err).Keeping("no blob was lost")
	}
	known, _ := r.findings.Get(finding.DamagedBlobs)
	if !r.DryRun && r.res.left == before && isSameFile(known.Subject, r.Blobs) {
		r.findings.Settle(ctx, r.Log, finding.DamagedBlobs, finding.Thorough, r.Blobs, nil)
	}
	return nil
}

func isSameFile(a, b string) bool {
	one, err1 := os.Stat(a)
	other, err2 := os.Stat(b)
	return err1 == nil && err2 == nil && os.SameFile(one, other)
}

// openBlobs opens the blob directory. It creates none: a wrong path must not be filled.
func (r *dataRepair) openBlobs() (*blob.Tree, error) {
	if _, err := os.Stat(r.Blobs); errors.Is(err, fs.ErrNotExist) {
		return nil, fault.New(nil, "").Because(err).Remedy("check the path and its mount; if the directory is lost: "+
			"%s", fault.Run("recover", "-r", r.Sources[0], "--blobs", r.Blobs))
	}
	layout, err := filestorage.FindBlobLayout(r.Blobs)
	if err == nil && !r.DryRun && blob.IsBare(r.Blobs) {
		err = filestorage.MakeBlobDir(r.Blobs, layout)
	}
	if err != nil {
		return nil, err
	}
	return blob.Open(r.Blobs, layout)
}

// lists returns the first source that has the blob lists of some increments, and the number of their lines.
func (r *dataRepair) lists(ctx context.Context, incs []repository.Increment) (backend.Source, int64, error) {
	var first error
	for _, src := range r.Sources {
		n, failed := int64(0), error(nil)
		for _, failed = range repository.AllBlobs(ctx, src, incs) {
			if n++; failed != nil {
				break
			}
		}
		if failed == nil {
			return src, n, nil
		}
		first = cmp.Or(first, failed)
	}
	for _, inc := range incs {
		has := func(src backend.Source) bool { return repository.CheckBlobs(ctx, src, inc) == nil }
		if !slices.ContainsFunc(r.Sources, has) {
			return nil, 0, inNoCopy(first)
		}
	}
	return nil, 0, first // a repair of the repository gathers them
}

// damagedBlobs returns the stored blobs, up to the transaction last, that the tree does not have with their content.
func (r *dataRepair) damagedBlobs(ctx context.Context, tree *blob.Tree, incs []repository.Increment,
	last filestorage.TID) (bad []blob.Blob, err error) {
	src, total, err := r.lists(ctx, incs)
	if err != nil {
		return nil, err
	}
	errDamaged, errLonger := errors.New("damaged"), errors.New("longer")
	check := func(ctx context.Context, b blob.Blob) error {
		has, err := tree.Has(b)
		if b.TID > last || b.State == blob.Packed || err != nil || has && b.State != blob.Stored {
			return err
		}
		if b.State != blob.Stored {
			return errDamaged
		}
		switch match, err := tree.Compare(ctx, b, nil); {
		case err != nil, match == blob.Same:
			return err
		case match == blob.Longer:
			return errLonger
		}
		return errDamaged
	}
	var done, bytes int64
	for b, err := range blob.Parallel(ctx, repository.AllBlobs(ctx, src, incs), blobJobs, check) {
		if err == errDamaged {
			r.res.damaged(b.OID)
		}
		switch {
		case err == nil:
		case err == errLonger:
			r.res.leave(repository.LargerBlobError(tree.Path(b.ID), src.String(), r.Path, r.Blobs))
		case err != errDamaged:
			return nil, err
		case b.State != blob.Stored:
			r.res.leave(unsaved(tree, b.ID))
		default:
			bad = append(bad, b)
		}
		if done, bytes = done+1, bytes+b.Size; r.BlobProgress != nil {
			r.BlobProgress(done, total, bytes)
		}
	}
	return bad, ctx.Err()
}

func unsaved(tree *blob.Tree, id blob.ID) error {
	return fault.New(nil, "%s is missing, and no backup has it", tree.Path(id)).
		Remedy("look for the file in the blob cache of a ZEO client, or upload it to the site again")
}

// restoreBlobs asks each source for the blobs that those before it could not give.
func (r *dataRepair) restoreBlobs(ctx context.Context, tree *blob.Tree, bad []blob.Blob) error {
	why := map[blob.ID]error{}
	for _, src := range r.Sources {
		restored := map[blob.ID]bool{}
		for b, err := range r.put(ctx, tree, bad, src) {
			_, unread := errors.AsType[*blob.ReadError](err)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case err == nil:
				restored[b.ID] = true
				r.res.restored(tree.Path(b.ID))
			case r.DryRun, unread, b.State == blob.Missing, errors.Is(err, fault.Corrupt),
				errors.Is(err, backend.ErrSealed):
				why[b.ID] = cmp.Or(why[b.ID], err)
			default:
				return err
			}
		}
		bad = slices.DeleteFunc(bad, func(b blob.Blob) bool { return restored[b.ID] })
	}
	for _, b := range bad {
		r.res.leave(fault.New(nil, "%s is missing or damaged, and so is its backup", tree.Path(b.ID)).
			Because(why[b.ID]).
			Remedy("if a further copy of the repository has the blob, give that with --from\n" +
				"if a standby has it, repair the repository first, with that blob directory as --from and without -f"))
	}
	return nil
}

// put copies blobs from a source into the tree. A dry run only reads them.
func (r *dataRepair) put(ctx context.Context, tree *blob.Tree, want []blob.Blob,
	src backend.Source) iter.Seq2[blob.Blob, error] {
	if r.DryRun {
		return blob.Parallel(ctx, blob.Each(want), blobJobs, func(ctx context.Context, b blob.Blob) error {
			return blob.Check(ctx, blob.In(src), b)
		})
	}
	return tree.Put(ctx, blob.Each(want), blob.In(src),
		blob.Options{Jobs: blobJobs, Have: func(blob.Blob) (bool, error) { return false, nil }})
}

// checkNewBlobs names the missing blobs of the transactions between two positions, which are not backed up.
func (r *dataRepair) checkNewBlobs(ctx context.Context, tree *blob.Tree, data *filestorage.File,
	from, to int64) error {
	named, err := incremental.FindBlobs(ctx, data, max(from, filestorage.MagicSize), to,
		blob.InDirectory(r.Blobs).IfPresent())
	if err != nil {
		return err
	}
	for b, err := range named {
		has := false
		if err == nil {
			has, err = tree.Has(b)
		}
		if err != nil {
			return err
		}
		if !has {
			r.res.damaged(b.OID)
			r.res.leave(unsaved(tree, b.ID))
		}
	}
	return nil
}
