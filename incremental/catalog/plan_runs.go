package catalog

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
)

// runs are the spans of a chain that have recovery points without a break, the oldest first. Most chains are one run.
//
// A delta with packed transactions begins another run: the states between the end of the increment before and its last
// packed transaction are gone. The earlier states stay, because a delta changes no byte that was backed up. Such
// deltas come from a pack that had nothing to remove there, and from zodbconvert if the source has no history.
type runs []Span

// then returns the runs with the span of the next increment. It may change r.
func (r runs) then(next Span) runs {
	n := len(r)
	if n == 0 || r[n-1].First != 0 && next.Packed > r[n-1].Last {
		return append(r, next)
	}

	r[n-1] = r[n-1].then(next)
	return r
}

// has reports whether a moment is a recovery point of one of the runs.
func (r runs) has(tid filestorage.TID) bool {
	return slices.ContainsFunc(r, func(s Span) bool { return s.From() <= tid && tid <= s.Last })
}

// spans reports whether a moment is between the first recovery point and the last, perhaps in a break.
func (r runs) spans(tid filestorage.TID) bool { return r[0].From() <= tid && tid <= r.last().Last }

func (r runs) last() Span { return r[len(r)-1] }

// runsOf returns the runs of some increments up to the moment, at least one. An increment without an entry is read.
func (p *Plan) runsOf(ctx context.Context, incs []repository.Increment) (runs, error) {
	r := runs{{}}
	for _, inc := range incs {
		if inc.Entry == nil && r.last().Last >= p.At.TID && p.Until == "" {
			continue // it lies after the moment; reading it is expensive
		}

		next, err := p.SpanOf(ctx, inc)
		if err != nil {
			return r, err
		}
		r = r.then(next)
	}
	return r, nil
}

// Survey returns the span of some increments of a chain up to the moment. One without an entry is read for it.
func (p *Plan) Survey(ctx context.Context, incs []repository.Increment) (all Span, _ error) {
	r, err := p.runsOf(ctx, incs)
	for _, s := range r {
		all = all.then(s)
	}
	return all, err
}

// FirstMoment returns the oldest recovery point that the entries of a chain record, 0 if there is none.
func FirstMoment(incs []repository.Increment) filestorage.TID {
	r := runs{{}}
	for i := range incs {
		r = r.then(LoggedSpan(incs[i : i+1]))
	}
	return r[0].From()
}
