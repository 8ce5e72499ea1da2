package timeline

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
)

// LeadingTo returns the file up to a transaction that a later file has, or up to its end if that is earlier. ok is
// false if a pack has removed that state, or if the file goes on without the transaction: a failover or a rollback has
// abandoned its history then.
func (f *File) LeadingTo(ctx context.Context, tid filestorage.TID) (v graph.View, ok bool, err error) {
	v, isKept, err := f.UpTo(ctx, tid)
	if !isKept || err != nil {
		return v, false, err
	}

	last, _, err := v.Last()
	return v, err == nil && (last.TID == tid || v.End() == f.End()), err
}

// Past is the history that leads to the first file of a search, as far as the search has read it. It takes 8 bytes for
// each transaction. The zero value has none.
type Past struct {
	packedTo filestorage.TID
	tids     []filestorage.TID // all after packedTo, the newest first
}

// Add extends the past by a file, back to the last transaction that a pack has changed in it.
func (p *Past) Add(ctx context.Context, f *File) error {
	for t, err := range f.File().Backwards(f.End()) {
		err = cmp.Or(err, ctx.Err())
		if err != nil {
			return err
		}
		if t.Status == filestorage.StatusPacked {
			p.packedTo = min(t.TID, cmp.Or(p.packedTo, t.TID))
			return nil
		}
		if p.packedTo == 0 || t.TID <= p.packedTo {
			p.tids = append(p.tids, t.TID)
		}
	}
	return nil
}

// Reaches reports whether the past has no gap back to a transaction.
func (p *Past) Reaches(tid filestorage.TID) bool { return tid >= p.packedTo }

// Trim returns an earlier file without the transactions that may be abandoned, or later than the first file. It
// returns nil if that leaves nothing new.
func (p *Past) Trim(ctx context.Context, f *File) (*File, error) {
	last, _, err := f.Last()
	if err != nil {
		return nil, err
	}
	newestFirst := func(a, b filestorage.TID) int { return cmp.Compare(b, a) }
	_, isKnown := slices.BinarySearchFunc(p.tids, last.TID, newestFirst)
	if isKnown || p.packedTo == 0 || last.TID <= p.packedTo {
		return f, nil
	}

	v, ok, err := f.LeadingTo(ctx, p.packedTo)
	if !ok {
		return nil, err
	}
	last, _, err = v.Last()
	if err != nil || last.Status == filestorage.StatusPacked {
		return nil, err
	}

	trimmed := *f
	trimmed.View = v
	return &trimmed, nil
}
