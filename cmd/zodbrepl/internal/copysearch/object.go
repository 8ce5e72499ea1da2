package copysearch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/restore"
)

// FromAnyCopy looks for the newest moment that has an object: in the newest copy, and then in the others, which may
// keep older chains. It returns the first error if no copy has the object, with the copies that cannot be read.
func FromAnyCopy(ctx context.Context, c *app.Common, progress *ui.StepProgress,
	run func(backend.Place, restore.Moment) error) error {
	s, err := newSearch(c, progress.Out.Logger())
	if err != nil && (errors.Is(err, fault.Usage) || s.copies == nil) {
		return err
	}
	var first *restore.Location // of the first copy that has backups
	var searched string
	// With other copies, each must be readable and of the same database: nearly every site has a /Plone/news.
	try := func(source backend.Place, at restore.Moment) error {
		if searched = source.String(); s.copies != nil {
			l, err := restore.Locate(ctx, source, at)
			if first != nil && err == nil && !first.Admits(l) {
				return unsearched{errors.New("it is not known to have the same database")}
			}
			if first == nil && (err == nil || l.Lineage != "") {
				first = &l
			}
			if err != nil && !catalog.MayHelp(err) {
				return unsearched{err}
			}
		}
		return s.mending(ctx, source, func(source backend.Place) error { return run(source, at) })
	}
	all := s.copies
	if err == nil {
		defer s.own.Close()
		if err = s.newest(ctx, try); searched != s.own.String() {
			all = append([]*OtherCopy{{where: c.DB.Repository}}, all...)
		}
	} else {
		err = unsearched{err}
	}
	last, newest := err, searched
	for _, other := range all {
		if !MayBeElsewhere(last) || ctx.Err() != nil {
			return last
		}
		source, failed := c.OpenUnsealed(other.where.String(), s.log)
		if failed == nil {
			defer source.Close()
			if source.String() == newest {
				continue
			}
		}
		if progress.Tell(fmt.Sprintf("%s; trying %s", last, other)); errors.As(last, new(unsearched)) {
			s.log.Warn("a copy that may be newer was not searched: the object may be outdated", "target", other,
				"err", last)
		}
		if last = (unsearched{failed}); failed == nil {
			last = try(source, restore.Moment{})
		}
		if errors.As(last, new(unsearched)) {
			err = fault.New(nil, "%s was not searched (%v)", other, last).Because(err)
		}
	}
	if !MayBeElsewhere(last) {
		return last
	}
	return err
}

// unsearched is the error of a copy that cannot be searched.
type unsearched struct{ error }

func (u unsearched) Unwrap() error { return u.error }

// MayBeElsewhere reports whether another copy may have the object after a search has failed with err.
func MayBeElsewhere(err error) bool {
	return errors.Is(err, timeline.ErrNotFound) || errors.As(err, new(unsearched)) ||
		errors.Is(err, restore.ErrMomentMissing)
}

// WithOwn calls run with the repository of the command, or with none if that cannot be opened.
func WithOwn(ctx context.Context, c *app.Common, log *slog.Logger,
	run func(backend.Place, restore.Moment) error) error {
	own, err := c.Open(c.Repository, log)
	if err != nil {
		log.Warn("the repository cannot be read: using only Data.fs", "err", err)
		return run(nil, restore.Moment{})
	}
	defer own.Close()
	return searchBeside(c, own, log).mending(ctx, own, func(p backend.Place) error { return run(p, restore.Moment{}) })
}
