package standby

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"
	"time"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
)

const (
	releaseTurn = 30 * time.Second // after which the standby returns to the increments
	releaseJobs = 8
)

// release removes blobs that Data.fs no longer needs. An older recovery point may, and its backup may be damaged
// unnoticed. So a blob goes only if the repository has it intact, or no longer lists it; the others are returned.
// Unless isDone, the turn has ended first, and a call with the same list continues, as it does after a
// crash at "blob released".
func (r *retiredBlobs) release(ctx context.Context, st node.State, list iter.Seq2[blob.Blob, error]) (
	needed []blob.Blob, isDone bool, err error) {
	tree, err := blob.OpenDirectory(st.Blobs.Directory)
	if err != nil {
		return nil, false, err
	}
	defer tree.Close()
	began, isDone, seen := r.now(), true, 0
	var unmatched []blob.Blob
	compare := func(ctx context.Context, b blob.Blob) error { return r.compareBlob(ctx, tree, b.ID) }
	for b, differs := range blob.Parallel(ctx, remaining(tree, list, &err), releaseJobs, compare) {
		if seen++; differs != nil {
			unmatched = append(unmatched, b)
		} else if err := tree.Remove(b.ID); err != nil {
			return nil, false, err
		}
		crashpoint.At(ctx, "blob released")
		if isDone = r.now().Sub(began) < releaseTurn && ctx.Err() == nil; !isDone {
			break
		}
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, false, err
	}
	needed, why := r.neededOf(ctx, st.Applied.Entry.Name, unmatched)
	if ctx.Err() != nil {
		return nil, false, ctx.Err()
	} else if why != nil {
		r.reportNeeded(ctx, st.Blobs.Directory, len(needed), why)
	}
	for b := range blob.Without(blob.Each(unmatched), blob.Each(needed)) {
		if err := tree.Remove(b.ID); err != nil {
			return nil, false, err
		}
	}
	r.logger.Info("removed the blobs that the master's pack has removed", "data", r.data, "blobs", seen-len(needed))
	return needed, isDone, nil
}

// reportNeeded warns of the blobs that stay, and records wrong bytes for check. A missing file is left to the audit:
// a prune may just have removed it.
func (r *retiredBlobs) reportNeeded(ctx context.Context, dir string, blobs int, why error) {
	next := fault.Stepf("%s\nif no other copy has the blob, on the standby: %s", fault.Run("verify", "-r", r.src),
		fault.Run("repair", "-r", r.src, "--from", dir))
	r.logger.Warn("keeping blobs that the master's pack has removed: the repository may have no good copy",
		"data", r.data, "blobs", blobs, "err", why, "next", next)
	if errors.Is(why, fault.Corrupt) {
		found := finding.New(finding.DamagedRepository, finding.Thorough, r.src.String(),
			fault.New(nil, "").Because(why).Remedy("%s", next))
		if files, ok := extent.In(why); ok {
			found = found.WithExtent(files.Partial())
		}
		finding.Open(ctx, "", r.src).Keep(ctx, r.logger, found)
	}
}

// remaining yields the blobs of a list that no earlier turn has removed. It stores an error of the list in failure.
func remaining(tree *blob.Tree, list iter.Seq2[blob.Blob, error], failure *error) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for b, err := range list {
			if *failure = err; err != nil {
				return
			}
			if _, err := os.Lstat(tree.Path(b.ID)); !errors.Is(err, fs.ErrNotExist) && !yield(b, nil) {
				return
			}
		}
	}
}

// compareBlob returns nil if the repository has the same content. That spares reading its log and all blob lists.
func (r *retiredBlobs) compareBlob(ctx context.Context, own *blob.Tree, id blob.ID) error {
	in, err := own.OpenBlob(ctx, id)
	if err != nil {
		return err
	}
	defer in.Close()
	b, hash := blob.Blob{ID: id}, sha256.New()
	for err == nil {
		n, failure := io.CopyN(hash, in, 1<<20)
		b.Size += n
		err = cmp.Or(ctx.Err(), failure)
		r.observer.Moved()
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	hash.Sum(b.SHA256[:0])
	return blob.Check(ctx, blob.In(r.src), b)
}

// neededOf returns those of some sorted blobs that the repository lists and does not give, with the first reason. If
// its log or a list cannot be read, that is all of them.
func (r *retiredBlobs) neededOf(ctx context.Context, applied history.Name, blobs []blob.Blob) (
	needed []blob.Blob, why error) {
	if len(blobs) == 0 {
		return nil, nil
	}
	repo, err := repository.Open(ctx, r.src)
	if err != nil {
		return blobs, err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return blobs, err
	} else if len(past.Problems) > 0 {
		return blobs, past.Problems[0]
	} else if past.Head.Compare(applied) < 0 { // as that of an empty mount point
		return blobs, fault.New(fault.Gap, "the log of %s ends before the last applied entry", r.src)
	}
	byID := func(a, b blob.Blob) int { return a.Compare(b.ID) }
	for b, err := range blob.InStore(repository.AllBlobs(ctx, r.src, past.Increments)) {
		if err != nil {
			return blobs, err
		}
		if _, isAsked := slices.BinarySearchFunc(blobs, b, byID); !isAsked {
			continue
		}
		if err := blob.Check(ctx, blob.In(r.src), b); err != nil {
			needed, why = append(needed, b), cmp.Or(why, err)
		}
	}
	return needed, why
}
