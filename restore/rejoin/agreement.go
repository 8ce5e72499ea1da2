package rejoin

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/node"
	"zodbrepl/restore/surplus"
)

// findChain lists the entries from the full of the newest chain to its newest increment, in their order. If one is
// missing, the list begins with it: what is before it does not lead to the newest.
func (r *rejoin) findChain(ctx context.Context) error {
	listing, err := r.log.Listing(ctx)
	if err != nil {
		return node.Unreadable(err)
	}
	timeline, err := r.log.Timeline(ctx, r.newest.Ref())
	if err != nil {
		return node.Unreadable(err)
	}
	defer func() { slices.Reverse(r.chain) }()
	for _, part := range slices.Backward(timeline) {
		for name := part.Name; name.Number >= 0; name.Number-- {
			r.chain = append(r.chain, name)
			_, there := slices.BinarySearchFunc(listing.Entries, name, history.Name.Compare)
			if name == r.newest.Data.Chain || !there {
				return nil
			}
		}
	}
	return nil
}

// agree returns how far Data.fs agrees with the newest chain and the journal behind it.
func (r *rejoin) agree(ctx context.Context) (repository.Agreement, error) {
	agreed, err := repository.Agree(ctx, repository.Comparison{Data: r.file, End: r.ext.End,
		Chain: repository.Ends{Len: len(r.chain), At: func(i int) (repository.Boundary, error) {
			inc, err := r.increment(ctx, i)
			if err != nil {
				return repository.Boundary{}, err
			}
			return inc.Boundary(), nil
		}},
		Raw: func(ctx context.Context, next repository.Boundary, w io.Writer) error {
			i, _ := slices.BinarySearchFunc(r.chain, next.Entry.Name, history.Name.Compare)
			inc, err := r.increment(ctx, i)
			if err != nil {
				return err
			}
			if inc.Kind == history.Delta { // Data.fs is cut back to its start, and gets the common bytes from it again
				w = streams.ToEnd(w)
			}
			return r.copy(ctx, inc, w)
		}})
	if err != nil || r.journal.Empty() || agreed.Held.Position != r.journal.Start {
		return agreed, err
	}
	same := &streams.Comparer{With: r.file, Pos: agreed.Same, End: r.ext.End}
	if err := r.copy(ctx, r.journal, same); err != nil && !errors.Is(err, streams.ErrEnough) {
		return agreed, err
	}
	agreed.Same = same.Pos
	return agreed, nil
}

// increment returns the first increment of the chain that is not before its i-th entry: some entries carry no data.
func (r *rejoin) increment(ctx context.Context, i int) (repository.Increment, error) {
	for ; ; i++ {
		e, err := r.log.Read(ctx, r.chain[i])
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return repository.Increment{}, fault.New(fault.Gap, "%s is missing: no older increment can be compared",
				fault.Path(r.Source, r.chain[i].Path())).Keeping("nothing was changed").
				Remedy("if there is another copy of the repository, restore the entry from that copy\n" +
					"otherwise make a full backup on the new master: zodbrepl backup --full")
		case err != nil:
			return repository.Increment{}, r.blame(ctx, r.chain[i].Path(), err)
		case e.Data != nil:
			return repository.IncrementOf(e)
		}
	}
}

// copy writes the raw bytes of an increment to w. The error is streams.ErrEnough when w has seen enough.
func (r *rejoin) copy(ctx context.Context, inc repository.Increment, w io.Writer) error {
	err := inc.Copy(ctx, r.Source, w, 0)
	if err == nil || errors.Is(err, streams.ErrEnough) {
		return err
	}
	return r.blame(ctx, inc.File, err)
}

// blame returns err as a failure to compare Data.fs with file; after a cancellation, the error of ctx.
func (r *rejoin) blame(ctx context.Context, file string, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	e := fault.New(nil, "comparing %s with %s", r.Data, file).Because(err).Keeping("nothing was changed")
	if fault.IsDamage(err) {
		return e.Remedy("copy the increment again from the new master's repository, then run rejoin again")
	}
	return node.Unreadable(e)
}

// lastCommit returns the last commit boundary of Data.fs at or after from and not after the position limit.
func (r *rejoin) lastCommit(ctx context.Context, from history.Boundary, limit int64) (history.Boundary, error) {
	last := from
	for t, err := range surplus.Transactions(ctx, r.file, from.Position) {
		if err != nil || t.End() > limit {
			return last, err
		}
		last = history.Boundary{Position: t.End(), LastTID: t.TID}
	}
	return last, nil
}

// merge sets the last transaction that Data.fs shares with the newest chain. It compares tids, because a pack moves
// transactions and removes some, but never changes a tid. It reads the whole chain, and the headers of Data.fs.
func (r *rejoin) merge(ctx context.Context) error {
	next, stop := iter.Pull2(r.file.Transactions(filestorage.MagicSize))
	defer stop()
	here, err, more := next()
	common, packed := history.Boundary{Position: filestorage.MagicSize}, filestorage.TID(0)
	meet := func(_ int64, h filestorage.TxnHeader) error {
		if h.Status == filestorage.StatusPacked {
			packed = h.TID
		}
		for more && err == nil && here.TID < h.TID {
			here, err, more = next()
		}
		if !more || err != nil {
			return streams.ErrEnough
		}
		if here.TID == h.TID {
			common = history.Boundary{Position: here.End(), LastTID: here.TID}
		}
		return nil
	}
	lastShared := func(scan *filestorage.Checker) func() history.Boundary {
		scan.OnTransaction = meet
		return func() history.Boundary { return common }
	}
	for i := range len(r.chain) + 1 {
		inc := r.journal
		if i < len(r.chain) {
			var ierr error
			if inc, ierr = r.increment(ctx, i); ierr != nil {
				return ierr
			}
			if inc.Entry.Name != r.chain[i] {
				continue // it carries no data
			}
		} else if inc.Empty() {
			break
		}
		shared, ferr := catalog.Fold(ctx, catalog.ReaderFunc(r.copy), inc, lastShared)
		if ferr != nil {
			return ferr
		}
		r.res.Common.Boundary, r.res.Only.Packed = shared, packed > shared.LastTID
		if !more || err != nil {
			break
		}
	}
	if err != nil && !errors.As(err, new(*filestorage.CorruptError)) {
		return err
	}
	return nil
}
