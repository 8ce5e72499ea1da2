package transport

import (
	"context"

	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// origin returns how the target's head stands in the repository, and from which full the target continues if not with
// the next entry.
func (s *shipment) origin(ctx context.Context, line history.Line, head history.Ref) (history.Origin, error) {
	warn := func(err error) {
		s.hint.Warn(s.Log, "uncompared", head.Name.String(), "cannot determine whether Data.fs continues the last "+
			"backup in the target", "target", s.where, "err", err, "next", fault.Next(err))
	}
	shipped := s.hint
	shipped.Log = history.Hint{Head: s.sent}
	o, err := continuity.Origin{Repository: s.Repository, Log: s.own, Line: line, Data: s.data, Target: s.target,
		Hint: shipped, Warn: warn}.Of(ctx, s.log, s.there)
	if s.lacks == head.Next() || s.onlyNewest && o.Chain.Compare(head.Next()) > 0 {
		o.Next = ""
	}
	o.Chain = s.patches.rootFor(ctx, s.own, o.Chain, head.Name, s.lacks)
	if head == line.At || err != nil || !s.All && !(o.Next == "" && isMigrated(ctx, s.log, head)) {
		return o, err
	}
	if s.All && (head.Number == 0 || o.Next == "") && !s.sendsOlder() {
		return o, err
	}
	listing, err := s.own.Listing(ctx)
	if err != nil {
		return o, err
	}
	timeline, err := s.own.Timeline(ctx, line.At)
	for _, name := range listing.Entries {
		if err != nil || name.Compare(head.Name) <= 0 || name.Compare(s.lacks) <= 0 || !timeline.Has(name) {
			continue
		}
		var r history.Record
		if r, err = s.own.Read(ctx, name); r.Entry != nil && r.Kind == history.Full {
			o.Chain = name
			break
		}
	}
	return o, err
}

// isMigrated reports whether an entry is a migrated increment. If its chain ends there, the next one follows across a
// hole in which nothing is missing.
func isMigrated(ctx context.Context, log *history.Log, entry history.Ref) bool {
	if entry.Epoch == 1 && entry.Number < history.FirstSparse {
		return false
	}
	r, err := log.Read(ctx, entry.Name)
	return err == nil && r.IsMigrated() && r.Data != nil
}
