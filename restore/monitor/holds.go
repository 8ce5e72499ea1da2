package monitor

import (
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/sys/clock"
)

// readHolds adds the holds that the last prune of a repository has recorded there.
func (s *Status) readHolds(ctx context.Context, src backend.Source) {
	if slices.ContainsFunc(s.unread, func(u unreadRecord) bool { return u.where == src.String() }) {
		return // that problem is reported
	}
	now := clock.Now(ctx)
	record, err := holds.Read(ctx, src, now)
	s.addUnread(src.String(), err)
	s.Held = append(s.Held, record.Show(src.String())...)
}

// assessHolds warns of the holds that are overdue.
func (a *assessment) assessHolds() {
	for _, h := range a.Held {
		if h.IsOverdue {
			a.Add(triage.Held.With(h.Remedy), h.Repository, "%s: %s", h.Repository, h.Describe(a.now))
		}
	}
}

// holdsOf describes the holds in a copy.
func (s Status) holdsOf(c Copy, now time.Time) (texts []string) {
	for _, h := range s.Held {
		if h.Repository == c.Where {
			texts = append(texts, h.Describe(now))
		}
	}
	return texts
}

// setHolds sets the size and the age of the holds of each copy and kind.
func (m Metrics) setHolds(storage string, all []holds.Shown) {
	type series struct {
		where string
		kind  holds.Kind
	}
	sums := map[series]holds.Shown{}
	for _, h := range all {
		key := series{h.Repository, h.Kind}
		sum := sums[key]
		sum.Bytes = max(sum.Bytes, h.Bytes) // two holds may keep the same chains
		if sum.Since.IsZero() || h.Since.Before(sum.Since) {
			sum.Since = h.Since
		}
		sums[key] = sum
	}
	for key, sum := range sums {
		labels := []string{"storage", storage, "copy", key.where, "kind", string(key.kind)}
		m.set("zodbrepl_copy_held_bytes", float64(sum.Bytes), labels...)
		m.set("zodbrepl_copy_held_timestamp_seconds", float64(sum.Since.Unix()), labels...)
	}
}
