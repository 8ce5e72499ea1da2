package repository

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// CopyNames gives the repository in to the names and the drops of another copy, and returns the names that it has
// added. A damaged name is an error, and does not hold back the others.
//
// The names go before the drops, so that a moment whose name was dropped and given again is never without one. A crash
// leaves some of the files, each of them whole; the next run adds the others.
func CopyNames(ctx context.Context, from backend.Source, to backend.Place) (added []NamedMoment, err error) {
	have, err := ListNames(ctx, from)
	if err != nil || len(have.InForce)+len(have.Dropped) == 0 {
		return nil, err
	}
	there, err := ListNames(ctx, to)
	if err != nil {
		return nil, err
	}
	type copied struct {
		NamedMoment
		err error
	}
	copyName := func(ctx context.Context, id string) copied {
		m, b, err := readName(ctx, from, id)
		if err == nil {
			err = to.Create(ctx, namePath(id), b)
		}
		return copied{m, err}
	}
	var damage error
	missing := slices.DeleteFunc(have.InForce, there.Has)
	for _, c := range streams.Ahead(ctx, slices.Values(missing), nameJobs, copyName) {
		switch {
		case c.err == nil:
			added = append(added, c.NamedMoment)
		case errors.Is(c.err, fault.Corrupt):
			damage = cmp.Or(damage, c.err)
		default:
			return added, c.err
		}
	}
	drop := func(ctx context.Context, id string) error { return DropName(ctx, to, id) }
	drops := slices.DeleteFunc(have.Dropped, there.isDropped)
	for _, err := range streams.Ahead(ctx, slices.Values(drops), nameJobs, drop) {
		if err != nil {
			return added, err
		}
	}
	return added, cmp.Or(ctx.Err(), damage)
}

// NamesBesides returns the names in force in a copy whose ids are not known, and reads only those. It leaves out the
// ones that cannot be read: the audit of that copy reports them.
func NamesBesides(ctx context.Context, src backend.Source, isKnown func(id string) bool) (names []NamedMoment) {
	ids, _ := ListNames(ctx, src)
	for _, id := range slices.DeleteFunc(ids.InForce, isKnown) {
		if m, _, err := readName(ctx, src, id); err == nil {
			names = append(names, m)
		}
	}
	return names
}
