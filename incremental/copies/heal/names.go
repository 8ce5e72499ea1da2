package heal

import (
	"context"
	"errors"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Names replaces the damaged names of moments, and adds those of this history that only From has. No entry lists them,
// so only the other copy shows that one is missing. A drop there never ends a name that is in force here.
func (r *Run) Names(ctx context.Context) error {
	_, damaged, err := repository.CheckNames(ctx, r.Place)
	if err != nil {
		return err
	}
	own, err := repository.ListNames(ctx, r.Place)
	if err != nil {
		return err
	}
	others, _, err := repository.CheckNames(ctx, r.From)
	if err != nil {
		return err
	}
	for _, p := range damaged {
		isGood := func(m repository.NamedMoment) bool { return m.ID == path.Base(p.File) }
		if i := slices.IndexFunc(others, isGood); i >= 0 {
			if err := r.copyName(ctx, others[i]); err != nil {
				return err
			}
		} else if !errors.Is(p, fault.LaterFormat) {
			r.Left(p)
		}
	}
	others = slices.DeleteFunc(others, func(m repository.NamedMoment) bool { return own.Has(m.ID) })
	if len(others) == 0 {
		return nil
	}
	listing, err := repository.List(ctx, r.view)
	for _, m := range others {
		if err == nil && m.Lineage == listing.Lineage {
			err = r.copyName(ctx, m)
		}
	}
	return err
}

func (r *Run) copyName(ctx context.Context, m repository.NamedMoment) error {
	content, err := backend.ReadSmall(ctx, r.From, m.File(), backend.MaxCreate)
	if err != nil {
		return err
	}
	return r.write(ctx, m.File(), content)
}
