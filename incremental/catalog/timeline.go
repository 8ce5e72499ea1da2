package catalog

import (
	"cmp"
	"context"
	"io"
	"math"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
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
	Span    // zero: it has no transactions, or they are not known
	isKnown bool
}

// chain is the parts of a chain, the oldest first.
type chain []*Part

// Timeline divides the history into ranges of moments, and knows which increment holds the transactions of each. A
// range is recoverable only if a Plan finds each of its moments. It reads no increment unless it is asked to, so
// damage inside a stored file is left to verify, and what repozo has written is Unexamined. An abridged chain counts
// as complete until Catalog.Whole has read it.
type Timeline struct {
	// Hidden is why the repository may have later transactions that cannot be read; nil: it has none.
	Hidden error

	catalog *Catalog
	chains  []chain          // the oldest first
	ranges  []held           // from tid 1 to End
	whole   repository.Stamp // of the abridged chain that Unabridge has read last
}

// held is a range with the chain that has its transactions, if one does.
type held struct {
	Range
	chain chain
}

// Timeline returns that of the chains.
func (c *Catalog) Timeline(ctx context.Context) (*Timeline, error) {
	hidden, err := c.Hidden(ctx)
	if err = cmp.Or(c.twoDatabases(), err); err != nil {
		return nil, err
	}
	t := &Timeline{catalog: c}
	if len(hidden) > 0 {
		t.Hidden = hidden[0]
	}
	for _, chain := range c.Chains {
		t.chains = append(t.chains, chainOf(chain.Increments))
	}
	t.divide()
	return t, nil
}

func chainOf(incs []repository.Increment) (c chain) {
	logged := -1
	for i, inc := range incs {
		p := &Part{Increment: inc}
		switch {
		case inc.Entry != nil:
			p.Span, p.isKnown = LoggedSpan(incs[i:i+1]), true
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
	return c
}

// bounds are those of a run of a chain.
type bounds struct {
	Span
	chain  chain
	stored filestorage.TID // the last transaction of the chain before the journal
}

// bounds returns the runs of the known beginning of a chain.
func (c chain) bounds() (all []bounds) {
	var known runs
	var stored filestorage.TID
	for _, p := range c {
		if !p.isKnown {
			break
		}
		known = known.then(p.Span)
		if !IsJournal(p.Increment) {
			stored = known.last().Last
		}
	}

	for _, s := range known {
		if s.First != 0 {
			all = append(all, bounds{s, c, min(stored, s.Last)})
		}
	}
	return all
}

// divide sets the ranges. A moment belongs to the first chain that has its state, as in a recovery: those of the log
// come before those of repozo.
func (t *Timeline) divide() {
	var all []bounds
	for _, isLogged := range []bool{true, false} {
		for _, c := range t.chains {
			if (c[0].Entry != nil) == isLogged {
				all = append(all, c.bounds()...)
			}
		}
	}
	cuts := []filestorage.TID{1}
	for _, b := range all {
		cuts = append(cuts, b.First, b.From(), b.stored+1, b.Last+1)
	}
	slices.Sort(cuts)
	t.ranges = nil
	for _, tid := range slices.Compact(cuts) {
		h := held{Range: Range{Gap, tid, End}}
		if i := slices.IndexFunc(all, func(b bounds) bool { return b.From() <= tid && tid <= b.Last }); i >= 0 {
			h.Kind = Stored
			h.chain = all[i].chain
			if _, isDamaged := all[i].chain[0].GoodChain(); isDamaged {
				h.Kind = Damaged
			} else if tid > all[i].stored {
				h.Kind = Journal
			}
		} else if i := slices.IndexFunc(all, func(b bounds) bool { return b.First <= tid && tid <= b.Last }); i >= 0 {
			h.Kind = Packed
			h.chain = all[i].chain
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
		return t.catalog.Repo.Copy(ctx, inc, io.MultiWriter(scan, w))
	}
	s, err := Fold(ctx, ReaderFunc(both), p.Increment, spanUpTo(0))
	switch {
	case err == nil:
		p.Span, p.isKnown = s, true
	case fault.IsDamage(err):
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

// Unabridge reads the chain that has a tid, so that At can return each of its parts, and abridges the one that it has
// read before.
func (t *Timeline) Unabridge(ctx context.Context, tid filestorage.TID) error {
	for {
		_, p := t.At(tid)
		at := slices.IndexFunc(t.chains, func(c chain) bool { return slices.Contains(c, p) })
		if at < 0 || t.chains[at][0].Stamp == t.whole || !t.catalog.Repo.IsAbridged(t.chains[at][0].Stamp) {
			return nil
		}
		whole, err := t.catalog.Whole(ctx, repository.Chain{Stamp: t.chains[at][0].Stamp})
		if err != nil {
			return err
		}
		for i, c := range t.chains {
			if c[0].Stamp == t.whole && len(c) > 2 {
				t.chains[i] = chain{c[0], c[len(c)-1]}
			}
		}
		t.chains[at], t.whole = chainOf(whole.Increments), whole.Stamp
		t.divide() // a gap in it may give the tid to another chain
	}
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
