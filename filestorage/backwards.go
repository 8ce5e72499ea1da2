package filestorage

import (
	"context"
	"errors"
	"iter"
)

// Backwards iterates over the transactions from the commit boundary end back to the first one, by their repeated
// lengths. It ends after the first error: a *CorruptError where no transaction ends. The transactions before that
// position can still be read forwards.
func (f *File) Backwards(end int64) iter.Seq2[Transaction, error] {
	return func(yield func(Transaction, error) bool) {
		for end > f.first {
			t, ok, err := f.LastBefore(end)
			if err == nil && !ok {
				err = f.corrupt(end, 0, "no committed transaction ends here")
			}
			if !yield(t, err) || err != nil {
				return
			}
			end = t.Pos
		}
	}
}

// FindTID reports whether a transaction has a tid, and returns the tid before it; 0 if a pack may have removed that
// transaction. It reads the headers from the end of the file back to the tid.
func (f *File) FindTID(ctx context.Context, tid TID) (previous TID, has bool, _ error) {
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return 0, false, err
	}

	for t, err := range f.Backwards(ext.End) {
		switch {
		case err != nil || ctx.Err() != nil:
			return 0, has, errors.Join(err, ctx.Err())
		case has:
			return t.TID, true, nil
		case t.TID < tid:
			return 0, false, nil
		case t.TID == tid && t.Status == StatusPacked:
			return 0, true, nil
		}
		has = t.TID == tid
	}
	return 0, has, nil
}

// LastCommit returns the last commit boundary as an Extent of which only End, Tail, Reason and InFlight are reliable.
//
// When the file ends with a whole transaction, committed or voted for, the cost does not depend on the size of the
// file, and damage before that transaction is not noticed. Otherwise the cost is that of Committed. After a
// *CorruptError, End is the boundary before the damage.
func (f *File) LastCommit(ctx context.Context) (Extent, error) {
	size, err := f.Size()
	if err != nil {
		return Extent{End: f.first}, err
	}
	if ok, err := f.endsAt(size, size); ok || err != nil {
		return Extent{End: size}, err
	}
	if t, _, err := f.LastBefore(size); err != nil {
		return Extent{End: f.first}, err
	} else if t.Status == StatusVoted && t.Length <= maxLength && t.End() == size {
		if ok, err := f.endsAt(t.Pos, size); ok || err != nil {
			return Extent{End: t.Pos, Tail: TailInFlight, InFlight: size - t.Pos, Reason: reasonVoted}, err
		}
	}
	return f.Committed(ctx, f.first)
}

// endsAt reports whether the position end is a commit boundary: a whole transaction ends there, or the first begins
// there.
func (f *File) endsAt(end, size int64) (bool, error) {
	if end == f.first {
		return true, nil
	}
	t, ok, err := f.LastBefore(end)
	if !ok || err != nil {
		return false, err
	}
	return f.whole(t, size)
}
