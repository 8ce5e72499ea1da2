package history

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
)

// Timeline is the entries that led to a head: the last one of each epoch that is on it, oldest first. An entry that
// closes an epoch is on no timeline.
type Timeline []Ref

// Timeline reads the timeline of a head, down to where the log begins.
func (l *Log) Timeline(ctx context.Context, head Ref) (Timeline, error) {
	if r, ok, err := l.find(ctx, head.Name); err != nil {
		return nil, err
	} else if ok && r.Kind.Closes() {
		head = *r.Previous
	}
	var t Timeline
	zeros, err := l.Zeros(ctx, head)
	for _, e := range zeros {
		if e.Previous == nil {
			continue
		}
		fork, err := l.Before(ctx, e)
		if err != nil {
			return nil, err
		}
		t = append(t, fork)
	}
	return append(t, head), err
}

// Has reports whether the entry of that name is on the timeline, if the log's epoch begins with the timeline's zero.
// It says nothing of an entry in another log: there only the hash does.
func (t Timeline) Has(n Name) bool {
	return slices.ContainsFunc(t, func(last Ref) bool { return last.Epoch == n.Epoch && n.Number <= last.Number })
}

// Holes returns what a log lacks between its first and its last entry of each epoch, and retention did not remove.
func (l Listing) Holes() []Range {
	var holes []Range
	for i := 1; i < len(l.Entries); i++ {
		before, n := l.Entries[i-1], l.Entries[i]
		if before.Epoch != n.Epoch || before.Next() == n {
			continue
		}
		holes = append(holes, l.unpruned(Range{before.Next(), Name{n.Epoch, n.Number - 1}})...)
	}
	return holes
}

// unpruned returns what remains of a range without what retention has removed.
func (l Listing) unpruned(r Range) []Range {
	var rest []Range
	for _, p := range l.from(r.First) {
		if p.First.Compare(r.Last) > 0 {
			break
		}
		if p.First.Compare(r.First) > 0 {
			rest = append(rest, Range{r.First, Name{p.First.Epoch, p.First.Number - 1}})
		}
		if r.First = p.Last.Next(); r.First.Compare(r.Last) > 0 {
			return rest
		}
	}
	return append(rest, r)
}

// ForkPoint returns the last entry of two timelines that both logs have, the zero Ref when they have none in common.
// An equal hash proves an equal past, so it reads only as many entries as a bisection takes.
func ForkPoint(ctx context.Context, a, b *Log, headA, headB Ref) (fork Ref, err error) {
	common := make(map[Name]int)
	for log, head := range map[*Log]Ref{a: headA, b: headB} {
		timeline, err := log.Timeline(ctx, head)
		if err != nil {
			return fork, err
		}
		listing, err := log.Listing(ctx)
		if err != nil {
			return fork, err
		}
		for _, n := range listing.Entries {
			if timeline.Has(n) {
				common[n]++
			}
		}
	}
	maps.DeleteFunc(common, func(_ Name, logs int) bool { return logs < 2 })
	names := slices.SortedFunc(maps.Keys(common), Name.Compare)
	sort.Search(len(names), func(i int) bool {
		if err != nil {
			return true
		}
		x, errX := a.Read(ctx, names[i])
		y, errY := b.Read(ctx, names[i])
		if err = errors.Join(errX, errY); err == nil && x.SHA256 == y.SHA256 {
			fork = x.Ref()
			return false
		}
		return true
	})
	return fork, err
}
