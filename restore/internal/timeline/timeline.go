// Package timeline determines from the log of a repository which moments can be recovered, and which increment holds
// the transactions of a moment.
//
//	t, err := timeline.Read(ctx, repo, src)
//	for _, r := range t.Ranges() { ... }
//
// It promises: a range is recoverable only if restore.Recover finds each of its moments. It reads no increment unless
// it is asked to, so damage inside a stored file is left to verify, and what repozo has written is Unexamined.
package timeline

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
)

// End is later than every transaction.
const End = filestorage.TID(math.MaxUint64)

// Kind is what a repository has of a range of moments.
type Kind int

// The kinds.
const (
	Gap        Kind = iota // nothing
	Packed                 // the transactions that a pack has left, and no state
	Unexamined             // increments without a log entry may have it
	Damaged                // a backup of a damaged Data.fs
	Stored                 // increments
	Journal                // the journal of a live backup
)

// Recoverable reports whether a recovery of such a moment succeeds.
func (k Kind) Recoverable() bool { return k == Stored || k == Journal }

// Range is the moments from one tid to another, both included.
type Range struct {
	Kind     Kind
	From, To filestorage.TID
}

// Part is an increment or a journal with the bounds of its transactions.
type Part struct {
	repository.Increment
	First, Last filestorage.TID // 0: it has none, or they are not known
	packed      filestorage.TID // the last transaction that a pack has touched
	isKnown     bool
}

// chain is the parts of a chain, the oldest first.
type chain []*Part

// Timeline is the history that a repository holds.
type Timeline struct {
	// Hidden is why the repository may have later transactions that cannot be read; nil: it has none.
	Hidden error

	repo   *repository.Repository
	past   *repository.Past
	chains []chain // the oldest first
	ranges []held  // from tid 1 to End
}

// held is a range with the chain that has its transactions, if one does.
type held struct {
	Range
	chain chain
}

// Read reads the log and the journal of repo, which is the repository in src.
func Read(ctx context.Context, repo *repository.Repository, src backend.Source) (*Timeline, error) {
	chains, others, err := repo.Chains(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range others {
		if errors.Is(p, fault.Diverged) { // of two databases, nothing is recovered
			return nil, p
		}
	}
	t := &Timeline{repo: repo}
	if t.past, err = repo.Past(ctx); err != nil {
		return nil, err
	}
	hidden, err := repository.JournalProblems(ctx, src, t.past.Head)
	if err != nil {
		return nil, err
	}
	if n := len(chains); n > 0 {
		newest := &chains[n-1]
		if newest.Last().Entry != nil {
			// A journal that is no part of the history is left out, as in a recovery.
			inc, err := t.past.Journal(ctx, src)
			if err != nil && !errors.Is(err, fault.Diverged) && !errors.Is(err, fault.Corrupt) &&
				!errors.Is(err, backend.ErrSealed) {
				return nil, err
			}
			if !inc.Empty() && inc.Start == newest.End() {
				newest.Increments = append(newest.Increments, inc)
			}
		}
		hidden = slices.Concat(newest.Problems, hidden)
	} else {
		hidden = append(hidden, others...)
	}
	if hidden = append(hidden, t.past.Hidden(chains)...); len(hidden) > 0 {
		t.Hidden = hidden[0]
	}
	for _, c := range chains {
		t.chains = append(t.chains, chainOf(c.Increments, t.past.Head.Epoch))
	}
	t.divide()
	return t, ctx.Err()
}

func chainOf(incs []repository.Increment, epoch int) (c chain) {
	logged := -1
	for i, inc := range incs {
		p := &Part{Increment: inc}
		switch {
		case inc.Entry != nil:
			d := inc.Entry.Data
			p.First, p.Last, p.packed, p.isKnown = d.FirstTID, d.LastTID, d.PackedTo, true
			if logged >= 0 { // a delta whose entry is lost lies between its neighbours
				for _, lost := range c[logged+1:] {
					lost.First, lost.Last, lost.isKnown = c[logged].Last+1, cmp.Or(p.First, p.Last+1)-1, true
				}
			}
			logged = i
		case inc.Stamp == "":
			p.First, p.Last, p.isKnown = inc.After(history.Boundary{}), inc.LastJournalTID(), true
		}
		c = append(c, p)
	}
	if logged >= 0 && incs[logged].Entry.Epoch != epoch && c[len(c)-1].Stamp != "" {
		return c[:logged+1] // a stale master has listed the others, and could not publish them
	}
	return c
}

// bounds are those of the known beginning of a chain. The zero value: it has no transaction.
type bounds struct{ first, from, stored, last filestorage.TID }

func (c chain) bounds() (b bounds) {
	for _, p := range c {
		if !p.isKnown {
			break
		}
		b.first = cmp.Or(b.first, p.First)
		b.from, b.last = max(b.from, b.first, p.packed), max(b.last, p.Last)
		if p.Stamp != "" || p.Entry != nil {
			b.stored = b.last
		}
	}
	return b
}

// divide sets the ranges. A moment belongs to the first chain that has its state, as in a recovery: those of the log
// come before those of repozo.
func (t *Timeline) divide() {
	var order []chain
	for _, isLogged := range []bool{true, false} {
		for _, c := range t.chains {
			if (c[0].Entry != nil) == isLogged {
				order = append(order, c)
			}
		}
	}
	all, cuts := make([]bounds, len(order)), []filestorage.TID{1}
	for i, c := range order {
		if b := c.bounds(); b.first != 0 {
			all[i], cuts = b, append(cuts, b.first, b.from, b.stored+1, b.last+1)
		}
	}
	slices.Sort(cuts)
	t.ranges = nil
	for _, tid := range slices.Compact(cuts) {
		h := held{Range: Range{Gap, tid, End}}
		if i := slices.IndexFunc(all, func(b bounds) bool { return b.from <= tid && tid <= b.last }); i >= 0 {
			h.Kind, h.chain = Stored, order[i]
			if _, isDamaged := order[i][0].GoodChain(); isDamaged {
				h.Kind = Damaged
			} else if tid > all[i].stored {
				h.Kind = Journal
			}
		} else if i := slices.IndexFunc(all, func(b bounds) bool { return b.first <= tid && tid <= b.last }); i >= 0 {
			h.Kind, h.chain = Packed, order[i]
		}
		if h.Kind <= Packed && len(t.Unexamined(tid)) > 0 {
			h.Kind = Unexamined
		}
		if n := len(t.ranges); n > 0 {
			t.ranges[n-1].To = tid - 1
		}
		t.ranges = append(t.ranges, h)
	}
}

// Unexamined returns the parts of the newest chain that may have transactions from a tid on, and whose bounds are not
// known. A part ends no later than those of the chains after it.
func (t *Timeline) Unexamined(from filestorage.TID) (parts []*Part) {
	for _, c := range slices.Backward(t.chains) {
		for _, p := range c {
			if !p.isKnown {
				parts = append(parts, p)
			}
		}
		isEarlier := func(p *Part) bool { return p.Last != 0 && p.Last < from }
		if parts != nil || slices.ContainsFunc(c, isEarlier) {
			break
		}
	}
	return parts
}

// Examine reads a part for its bounds, and also writes its bytes to w. A part that is damaged or missing ends its
// chain, and the error is returned.
func (t *Timeline) Examine(ctx context.Context, p *Part, w io.Writer) error {
	both := func(ctx context.Context, inc repository.Increment, scan io.Writer) error {
		return t.repo.Copy(ctx, inc, io.MultiWriter(scan, w))
	}
	s, err := catalog.Fold(ctx, catalog.ReaderFunc(both), p.Increment, catalog.SpanUpTo(0))
	switch {
	case err == nil:
		p.First, p.Last, p.packed, p.isKnown = s.First, s.Last, s.Packed, true
	case IsDamage(err):
		for i, c := range t.chains {
			if at := slices.Index(c, p); at >= 0 {
				t.chains[i] = c[:at]
			}
		}
		t.chains = slices.DeleteFunc(t.chains, func(c chain) bool { return len(c) == 0 })
	}
	t.divide()
	return err
}

// IsDamage reports whether an error of reading a part concerns that part alone.
func IsDamage(err error) bool {
	return errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Gap) ||
		errors.Is(err, filestorage.ErrNotFileStorage) || errors.As(err, new(*filestorage.CorruptError))
}

// At returns a range that has a tid, and the newest part that may have transactions of this range up to that tid. The
// part is nil if there is none.
func (t *Timeline) At(tid filestorage.TID) (Range, *Part) {
	i, _ := slices.BinarySearchFunc(t.ranges, tid, func(h held, tid filestorage.TID) int {
		return cmp.Compare(h.To, tid)
	})
	h := t.ranges[i]
	for _, p := range slices.Backward(h.chain) {
		if p.First != 0 && p.First <= tid && p.Last >= h.From {
			return h.Range, p
		}
	}
	return h.Range, nil
}

// Last returns the newest transaction that is known, 0 if there is none.
func (t *Timeline) Last() filestorage.TID { return t.ranges[len(t.ranges)-1].From - 1 }

// Ranges returns the history from its first recovery point to its last one, without a break. Packed counts as Gap.
// Unexamined ranges at both ends are bounded by the stamps of their increments.
func (t *Timeline) Ranges() (ranges []Range) {
	oldest, newest := End, filestorage.TID(0) // of the stamps
	for _, p := range slices.Concat(t.chains...) {
		if !p.isKnown {
			made := filestorage.TIDFromTime(p.Stamp.Time())
			oldest, newest = min(oldest, made), max(newest, made)
		}
	}
	for _, h := range t.ranges {
		r := h.Range
		switch r.Kind {
		case Packed:
			r.Kind = Gap
		case Unexamined:
			if ranges == nil {
				r.From = max(r.From, oldest)
			}
			if r.To == End {
				r.To = max(r.From, newest)
			}
		}
		switch n := len(ranges); {
		case r.From > r.To, r.Kind == Gap && (n == 0 || r.To == End):
		case n > 0 && ranges[n-1].Kind == r.Kind:
			ranges[n-1].To = r.To
		default:
			ranges = append(ranges, r)
		}
	}
	return ranges
}
