package catalog

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// ChainFrom returns the chain with a stamp, or else the next one, or the newest. There must be a chain.
func (c *Catalog) ChainFrom(stamp repository.Stamp) repository.Chain {
	next := c.Newest()
	for _, chain := range c.Chains {
		if chain.Stamp >= stamp && (chain.Stamp < next.Stamp || next.Stamp < stamp) {
			next = chain
		}
	}
	return next
}

// ChainOf returns the whole chain whose lists describe the blobs of a Data.fs that ends at a commit boundary: the
// chain from which the file was recovered, or else the first one that reaches its last transaction, or the newest.
// There must be a chain: see Usable.
//
// The error is of kind Diverged if the file is known to be of another database. Packs can remove the evidence for
// either answer. Then the file is accepted: a blob of another database would need the same oid and the same tid.
func (c *Catalog) ChainOf(ctx context.Context, file *filestorage.File, end int64) (repository.Chain, error) {
	for _, chain := range slices.Backward(c.Chains) {
		for _, inc := range chain.Increments {
			if inc.Entry == nil || inc.Entry.Data.LastTID == 0 || inc.End > end {
				continue
			}
			holds, err := inc.Boundary().Holds(file)
			if err != nil {
				return chain, err
			}
			if holds {
				return c.Whole(ctx, chain)
			}
			break // the later boundaries continue this one
		}
	}

	span, isShared, err := c.shares(ctx, file, end)
	if err != nil {
		return repository.Chain{}, err
	}
	if !isShared && slices.ContainsFunc(c.Chains, span.contradicts) {
		return repository.Chain{}, fault.New(fault.Diverged, "%s is not a Data.fs of the database that %s backs up",
			file.Name(), c.Source()).Keeping("both are unchanged").
			Remedy("give the repository of that Data.fs with -r\notherwise recover a Data.fs from this repository: %s",
				fault.Run("recover", "-r", c.Source(), "--no-blobs", "-o", "FILE"))
	}

	for _, chain := range c.Chains {
		if LoggedSpan(chain.Increments).Last >= span.Last {
			return c.Whole(ctx, chain)
		}
	}
	return c.Whole(ctx, c.Newest())
}

// shares returns whether a file has a transaction that an entry names, and else the span of all its transactions. With
// true, only the span's last transaction is set.
func (c *Catalog) shares(ctx context.Context, file *filestorage.File, end int64) (span Span, _ bool, _ error) {
	named := map[filestorage.TID]repository.Increment{}
	for _, chain := range c.Chains {
		for _, inc := range chain.Increments {
			if inc.Entry != nil {
				named[inc.Entry.Data.FirstTID] = inc
				named[inc.Entry.Data.LastTID] = inc
			}
		}
	}

	for t, err := range file.Backwards(end) {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return span, false, err
		}
		span.First = t.TID
		span.Last = cmp.Or(span.Last, t.TID)
		if _, isNamed := named[t.TID]; isNamed {
			return span, true, nil
		}
		if t.Status == filestorage.StatusPacked {
			span.Packed = cmp.Or(span.Packed, t.TID)
		}
	}
	return span, false, nil
}

// contradicts reports whether a Data.fs with this span, which has no transaction that an entry of a chain names,
// cannot be of the chain's database.
func (s Span) contradicts(chain repository.Chain) bool {
	full := chain.Increments[0].Entry
	if full != nil && full.Data.PackedTo == 0 && s.First != 0 && s.First < full.Data.FirstTID {
		return true // the database began later
	}

	isWithin := func(tid filestorage.TID) bool { return s.Packed < tid && tid <= s.Last }
	return slices.ContainsFunc(chain.Increments, func(inc repository.Increment) bool {
		return inc.Entry != nil && (isWithin(inc.Entry.Data.FirstTID) || isWithin(inc.Entry.Data.LastTID))
	})
}
