package backfill

import (
	"context"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// related returns the donors that share a part of the history with the target, and sets their names. Another database,
// a former master and the loser of a split brain have entries with the same names.
func (l *targetLog) related(ctx context.Context, all []*donor) (donors []*donor, unread []Unread) {
	for _, d := range all {
		if d.Lineage() != l.Lineage() {
			continue
		}
		err := l.extendTimeline(ctx, d)
		if err == nil {
			d.names, err = l.shared(ctx, d)
		}
		if err != nil {
			unread = append(unread, unreadable(d.place, err))
			continue
		}
		donors = append(donors, d)
	}
	return donors, unread
}

// extendTimeline learns from a donor of the epochs before the first one of the target.
func (l *targetLog) extendTimeline(ctx context.Context, d *donor) error {
	first := l.zeros[0]
	if first.Previous == nil {
		return nil
	}
	earlier, err := d.Repo.Log().Zeros(ctx, *first.Previous)
	if err != nil || len(earlier) == 0 {
		return err
	}
	if last := earlier[len(earlier)-1]; last.Previous != nil && !slices.Contains(first.Promotion.Led, last.Ref()) {
		return nil
	}

	ends, err := d.Repo.Log().Timeline(ctx, *first.Previous)
	if err == nil {
		l.zeros = slices.Concat(earlier, l.zeros)
		l.timeline = slices.Concat(ends[:len(ends)-1], l.timeline)
	}
	return err
}

// shared returns the entries of a donor that are on the timeline of the target.
func (l *targetLog) shared(ctx context.Context, d *donor) ([]history.Name, error) {
	zeros, err := d.Repo.Log().Zeros(ctx, d.Past.Head)
	if err != nil {
		return nil, err
	}
	isShared := map[int]bool{}
	for _, zero := range zeros {
		isShared[zero.Epoch] = l.zeros.Find(zero.Ref()) != nil
	}
	names := slices.DeleteFunc(slices.Clone(d.Past.Listing.Entries), func(n history.Name) bool {
		return !isShared[n.Epoch] || !l.timeline.Has(n) || !d.Past.Timeline.Has(n) || d.Past.Listing.Removed(n)
	})

	// A master that went back to a snapshot has written two branches within one epoch.
	if hasForked, err := l.hasForked(ctx, d, names); err != nil || !hasForked {
		return names, err
	}
	fork, err := history.ForkPoint(ctx, l.Repo.Log(), d.Repo.Log(), l.Past.Head, d.Past.Head)
	return slices.DeleteFunc(names, func(n history.Name) bool { return n.Compare(fork.Name) > 0 }), err
}

// hasForked reports whether the last increment that both logs have differs. An equal hash proves an equal past.
func (l *targetLog) hasForked(ctx context.Context, d *donor, names []history.Name) (bool, error) {
	for _, own := range slices.Backward(l.Past.Increments) {
		_, isListed := slices.BinarySearchFunc(names, own.Entry.Name, history.Name.Compare)
		isDamaged := slices.ContainsFunc(d.Past.Problems, func(p repository.Problem) bool {
			return p.File == own.Entry.Name.Path()
		})
		if !isListed || isDamaged {
			continue
		}
		other, err := d.Repo.Log().Read(ctx, own.Entry.Name)
		if err != nil {
			return false, err
		}
		if !other.Kind.Closes() {
			return other.SHA256 != own.Entry.SHA256, nil
		}
	}
	return false, nil
}

// endAt returns the entry with that name if the timeline leaves an epoch there, and else the zero Ref.
func (l *targetLog) endAt(name history.Name) history.Ref {
	if i := slices.IndexFunc(l.timeline, func(end history.Ref) bool { return end.Name == name }); i >= 0 {
		return l.timeline[i]
	}
	return history.Ref{}
}
