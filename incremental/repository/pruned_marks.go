package repository

import (
	"context"
	"errors"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
)

// The directory pruned/ has two kinds of marks. A reader of the log ignores the entries of both.
//
//	kind       written by                                          content     the audit
//	given up   a prune                                             none        leaves those chains away
//	skipped    a backup that continues the log of another copy     "skipped"   sends those that are retained
//
// Only a plain directory can have skipped entries. An entry with marks of both kinds is given up.

const (
	dir     = "pruned"
	skipped = "skipped\n"
)

type mark struct {
	history.Range
	isSkip bool
}

func pathOf(entries history.Range) string { return dir + "/" + entries.String() }

func canSkip(src backend.Source) bool {
	can := backend.AbilitiesOf(src)
	return !can.Has(backend.IsEncrypted) && !can.Has(backend.StoresObjects)
}

// read returns the marks of a copy.
func read(ctx context.Context, src backend.Source) (all []mark, _ error) {
	files, err := dirlimit.ListIfAny(ctx, src, dir)
	for _, f := range files {
		a, b, _ := strings.Cut(f.Name(), "_")
		first, badFirst := history.ParseName(a)
		last, badLast := history.ParseName(b)
		if badFirst != nil || badLast != nil {
			continue
		}
		m := mark{Range: history.Range{First: first, Last: last}}
		if canSkip(src) {
			fi, err := f.Info()
			m.isSkip = err == nil && fi.Size() == int64(len(skipped))
		}
		all = append(all, m)
	}
	return all, err
}

// GivenUpRanges returns those of the marked entries in the listing of a copy's log that prunes have given up.
func GivenUpRanges(ctx context.Context, src backend.Source, listing history.Listing) ([]history.Range, error) {
	if len(listing.Pruned) == 0 || !canSkip(src) {
		return listing.Pruned, nil
	}
	all, err := read(ctx, src)
	var givenUp []history.Range
	for _, m := range all {
		if !m.isSkip {
			givenUp = append(givenUp, m.Range)
		}
	}
	return JoinRanges(givenUp), err
}

// JoinRanges returns the entries of some ranges in sorted ones that neither overlap nor touch.
func JoinRanges(ranges ...[]history.Range) (joined []history.Range) {
	all := slices.Concat(ranges...)
	slices.SortFunc(all, func(a, b history.Range) int { return a.First.Compare(b.First) })
	for _, r := range all {
		switch n := len(joined) - 1; {
		case n < 0 || joined[n].Last.Next().Compare(r.First) < 0:
			joined = append(joined, r)
		case joined[n].Last.Compare(r.Last) < 0:
			joined[n].Last = r.Last
		}
	}
	return joined
}

// MarkSkipped marks entries whose data a repository does not have, because it continues the log of another copy.
func MarkSkipped(ctx context.Context, repo backend.Place, entries history.Range) error {
	err := repo.Create(ctx, pathOf(entries), []byte(skipped))
	if errors.Is(err, backend.ErrExists) { // they are given up
		return nil
	}
	return err
}

// GiveUp marks entries that a copy does not have, and is not to get. repo is the copy as it was read.
func GiveUp(ctx context.Context, repo *Repository, place backend.Place, entries history.Range) error {
	err := repo.MarkPruned(ctx, place, entries)
	if errors.Is(err, backend.ErrExists) && canSkip(place) {
		return backend.WriteFile(ctx, place, pathOf(entries), nil)
	}
	return err
}

// LiftMarks ends the marks of some entries. Each mark that has others too is first replaced by marks for those, so a
// crash leaves none of them unmarked. repo is the copy as it was read.
func LiftMarks(ctx context.Context, repo *Repository, place backend.Place, entries history.Range) error {
	all, err := read(ctx, place)
	if err != nil {
		return err
	}
	for _, m := range all {
		rest := RangesWithout([]history.Range{m.Range}, entries)
		if slices.Equal(rest, []history.Range{m.Range}) {
			continue
		}
		for _, r := range rest {
			if m.isSkip {
				err = MarkSkipped(ctx, place, r)
			} else {
				err = GiveUp(ctx, repo, place, r)
			}
			if err != nil {
				return err
			}
		}
		if err := place.Remove(ctx, pathOf(m.Range)); err != nil {
			return err
		}
	}
	return nil
}

// RangesWithout returns what is left of some ranges, each within one epoch, without the entries of others.
func RangesWithout(ranges []history.Range, others ...history.Range) []history.Range {
	for _, other := range others {
		var rest []history.Range
		for _, r := range ranges {
			if r.Last.Compare(other.First) < 0 || other.Last.Compare(r.First) < 0 {
				rest = append(rest, r)
				continue
			}
			if r.First.Compare(other.First) < 0 {
				end := history.Name{Epoch: other.First.Epoch, Number: other.First.Number - 1}
				rest = append(rest, history.Range{First: r.First, Last: end})
			}
			if other.Last.Compare(r.Last) < 0 {
				rest = append(rest, history.Range{First: other.Last.Next(), Last: r.Last})
			}
		}
		ranges = rest
	}
	return ranges
}
