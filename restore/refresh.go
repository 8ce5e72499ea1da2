package restore

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// reused is the beginning of a chain that the old output has, so that it need not be fetched.
type reused struct {
	chain repository.Stamp // that of the recovery, or one below its patch; "": nothing is reused
	history.Boundary
}

// write extends or replaces the output. It takes from the old one what has the hashes of the log.
func (r *recovery) write(ctx context.Context) error {
	if r.unverified != nil {
		return r.build(ctx)
	}
	old, closer, err := filestorage.Open(r.Output)
	if err != nil { // mayReplace decides about such a file
		return r.extendOrBuild(ctx, true)
	}
	defer closer.Close()
	isDone := r.InPlace && endsEmpty(ctx, old, r.At.TID)
	// The repository must prove to have the commits that the output loses.
	if r.rollsBack(old) && !r.Discard && !isDone {
		return r.build(ctx)
	}
	stored := r.increments
	r.increments, r.reused.chain, r.reused.Boundary = repository.Reuse(ctx, r.Source, stored, old)
	err = r.extendOrBuild(ctx, isDone || r.mayBePrefix(old))
	if r.increments = stored; r.reused.chain == "" || r.isCopied || !fault.IsUnusable(err) {
		return err
	}
	r.Log.Info("the old output may differ from its backup: reading all from the repository", "data", r.Output,
		"err", err)
	r.reused = reused{}
	return r.extendOrBuild(ctx, true)
}

// endsEmpty reports whether a file ends with an empty transaction, and has only such after a tid; 0 sets no limit.
func endsEmpty(ctx context.Context, f *filestorage.File, after filestorage.TID) (isEmpty bool) {
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return false
	}
	for t, err := range f.Backwards(ext.End) {
		if err != nil || !t.IsEmpty() {
			return err == nil && isEmpty && (after == 0 || t.TID <= after)
		}
		isEmpty = true
	}
	return isEmpty
}

func (r *recovery) extendOrBuild(ctx context.Context, mayBePrefix bool) error {
	if mayBePrefix {
		if ok, err := r.extend(ctx); ok || err != nil {
			return err
		}
	}
	return r.build(ctx)
}

// endOfFile returns the size of a file, and the transaction that ends there; 0 if there is none.
func endOfFile(f *filestorage.File) (size int64, last filestorage.TID) {
	size, _ = f.Size()
	if t, ok, err := f.LastBefore(size); ok && err == nil {
		last = t.TID
	}
	return size, last
}

// rollsBack reports whether the old output is known to reach beyond a recovery point in the past.
func (r *recovery) rollsBack(old *filestorage.File) bool {
	size, last := endOfFile(old)
	return r.At.TID != 0 && last > r.At.TID || r.Until != "" && size > r.res.Size
}

// mayBePrefix is false if the entries show that the old output must be replaced. Finding that out by reading would
// fetch increments twice.
func (r *recovery) mayBePrefix(old *filestorage.File) bool {
	i := slices.IndexFunc(r.increments, func(inc repository.Increment) bool { return inc.End > r.reused.Position })
	size, last := endOfFile(old)
	switch {
	case r.reused.chain != "" && r.reused.chain != r.res.Chain:
		return false
	case i < 0:
		return size == r.reused.Position
	case size == r.reused.Position || r.increments[i].Entry == nil:
		return true
	}
	next := r.increments[i].Entry.Data
	if size >= next.Position || last > next.LastTID {
		return false
	} else if i > 0 {
		first, err := old.TransactionAt(next.Start)
		return err != nil || first.TID == next.FirstTID
	}
	return !slices.ContainsFunc(r.catalog.Chains, func(c repository.Chain) (isFromBeforePack bool) {
		if full := c.Increments[0]; full.Entry != nil && full.Entry.Data.PackedTo < next.PackedTo {
			isFromBeforePack, _ = full.Boundary().Holds(old)
		}
		return isFromBeforePack
	})
}
