package repository

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// baseMissing returns the error for a part of the base that a repository does not have.
func (i Increment) baseMissing(src backend.Source, part string) error {
	return backend.Damaged(src.String(), fault.New(fault.Gap, "%s is missing or incomplete, and the patch %s needs it",
		part, fault.Path(src, i.File)).Remedy("%s", i.NextStep(src.String())))
}

// baseEnds returns the full backup and the last increment of the base, by the log.
func (i Increment) baseEnds(ctx context.Context, src backend.Source) (full, last Increment, err error) {
	p, log := i.patch(), ReadLog(src)
	if p == nil {
		return full, last, i.baseMissing(src, "the chain before it")
	}
	read := func(name history.Name, fits func(history.Record) bool) (Increment, error) {
		r, err := log.Read(ctx, name)
		if errors.Is(err, fs.ErrNotExist) || err == nil && (r.Data == nil || !fits(r)) {
			err = i.baseMissing(src, name.Path())
		}
		if err != nil {
			return Increment{}, err
		}
		return IncrementOf(r)
	}
	isFull := func(r history.Record) bool {
		return r.Kind == history.Full && StampOf(r.Data.File) == Stamp(p.BaseChain)
	}

	last, err = read(p.Base.Name, func(r history.Record) bool { return r.Ref() == p.Base })
	if err != nil {
		return full, last, err
	}
	if last.Entry.Name == last.Entry.Data.Chain && isFull(*last.Entry) {
		return last, last, nil
	}
	full, err = read(last.Entry.Data.Chain, isFull)
	return full, last, err
}

// base is the chain on which a patch rests. Where entries are lost or not written yet, the .dat files stand in for
// them, as they do for any chain.
type base struct {
	of         Increment // the patch
	src        backend.Source
	full, last Increment
	unlogged   error // why the log does not have those
}

// openBase reads the entries of the two ends of the base.
func (i Increment) openBase(ctx context.Context, src backend.Source) *base {
	b := &base{of: i, src: src}
	b.full, b.last, b.unlogged = i.baseEnds(ctx, src)
	return b
}

// entriesAtOnce bounds the names that base.logged holds: the numbers in an entry may be wrong.
const entriesAtOnce = 4096

// logged returns all of the base, by the log alone. It reads many entries at once.
func (b *base) logged(ctx context.Context) ([]Increment, error) {
	if b.unlogged != nil {
		return nil, b.unlogged
	}
	first := b.full.Entry.Name
	if b.last.Entry.Name == first {
		return []Increment{b.full}, nil
	}

	chain := []Increment{b.last}
	next := *b.last.Entry.Previous
	for next.Compare(first) > 0 {
		var names []history.Name
		for n := next.Name; n.Number >= 0 && n != first && len(names) < entriesAtOnce; n.Number-- {
			names = append(names, n)
		}
		for e := range ReadLog(b.src).Entries(ctx, names) {
			if errors.Is(e.Err, fs.ErrNotExist) || e.Err == nil && e.Record.Ref() != next {
				return nil, b.of.baseMissing(b.src, e.Name.Path())
			} else if e.Err != nil {
				return nil, e.Err
			}
			e.Record.Bytes, next = nil, *e.Record.Previous
			if inc, err := IncrementOf(e.Record); err == nil {
				chain = append(chain, inc)
			}
		}
	}
	chain = append(chain, b.full)
	slices.Reverse(chain)
	return chain, nil
}

// increments returns all of the base.
func (b *base) increments(ctx context.Context) ([]Increment, error) {
	chain, err := b.logged(ctx)
	if !fault.IsUnusable(err) {
		return chain, err
	}
	return b.listed(ctx, err)
}

// listed returns all of the base from a listing, and the error unlogged if that does not have it.
func (b *base) listed(ctx context.Context, unlogged error) ([]Increment, error) {
	r, err := Open(ctx, b.src)
	if err != nil {
		return nil, err
	}
	chains, _, err := r.chains(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range slices.Backward(chains) {
		if b.of.Entry == nil && c.Stamp < b.of.Stamp {
			return c.Increments, nil
		} else if p := b.of.patch(); p != nil && isBase(c, p) {
			return c.Increments, nil
		}
	}
	return nil, unlogged
}

// first returns the full backup of the base, usually without a read.
func (b *base) first(ctx context.Context) (Increment, error) {
	if !fault.IsUnusable(b.unlogged) {
		return b.full, b.unlogged
	}
	chain, err := b.increments(ctx)
	if err != nil {
		return Increment{}, err
	}
	return chain[0], nil
}

func isBase(c Chain, p *history.Patch) bool {
	return c.Stamp == Stamp(p.BaseChain) && c.End() >= p.Boundary.Position
}

// CheckBase returns nil if a repository lists every entry and data file that the patch of a full backup needs there,
// the files with their sizes. root is the whole file with which they begin. In a sound repository it reads two entries
// of each chain. Errors have the kinds that Copy returns.
func (i Increment) CheckBase(ctx context.Context, src backend.Source) (root history.Name, err error) {
	log, err := ReadLog(src).Listing(ctx)
	if err != nil {
		return root, err
	}
	var files listing
	if files, err = src.List(ctx, ""); err != nil {
		return root, err
	}
	for top := i; ; {
		below := top.openBase(ctx, src)
		if below.unlogged != nil {
			return root, below.unlogged
		}
		full := below.full
		last := below.last
		suspects := []Increment{full, last}
		if !files.addsUp(full, last) || !hasAll(log, full.Entry.Name, last.Entry.Name) {
			if suspects, err = below.logged(ctx); err != nil {
				return root, err
			}
		}
		for _, inc := range suspects {
			if log.Removed(inc.Entry.Name) || !inc.Empty() && inc.formOf(files.size(inc.File)) == unknownForm {
				return root, i.baseMissing(src, inc.File)
			}
		}
		if top = full; full.formOf(files.size(full.File)) == wholeForm {
			return full.Entry.Name, nil
		}
	}
}

// hasAll reports whether a log lists all entries from one to another of the same epoch.
func hasAll(log history.Listing, first, last history.Name) bool {
	from, _ := slices.BinarySearchFunc(log.Entries, first, history.Name.Compare)
	to, _ := slices.BinarySearchFunc(log.Entries, last.Next(), history.Name.Compare)
	return first.Epoch == last.Epoch && int64(to-from) == last.Number-first.Number+1
}

// listing is the sorted directory of a repository.
type listing []fs.DirEntry

func (l listing) search(name string) (int, bool) {
	return slices.BinarySearchFunc(l, name, func(e fs.DirEntry, name string) int {
		return strings.Compare(e.Name(), name)
	})
}

// size returns 0 for a file that is not known to be readable.
func (l listing) size(name string) int64 {
	if i, ok := l.search(name); ok {
		if fi, err := l[i].Info(); err == nil && fi.Mode().IsRegular() && !backend.IsFrozen(fi) {
			return fi.Size()
		}
	}
	return 0
}

// addsUp reports whether the deltas between the ends of a chain have the sum of sizes that the last entry records.
func (l listing) addsUp(full, last Increment) bool {
	sum := full.Entry.Data.StoredSize
	for i, _ := l.search(full.File); i < len(l) && l[i].Name() <= last.File; i++ {
		if inc, ok := ParseFileName(l[i].Name()); ok && inc.Kind == history.Delta {
			sum += l[i : i+1].size(inc.File)
		}
	}
	return sum == last.Entry.Data.ChainStored
}
