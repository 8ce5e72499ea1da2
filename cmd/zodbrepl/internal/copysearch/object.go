package copysearch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
)

// FromAnyCopy begins the search for an object: it calls run with the newest copy, or else with the first that can be
// read. The search continues in [Others]. If no copy can be read, the error names each.
func FromAnyCopy(ctx context.Context, c *app.Common, progress *ui.StepProgress,
	run func(backend.Place, restore.Moment) error) error {
	s, err := newSearch(c, progress.Out.Logger())
	if err != nil && (errors.Is(err, fault.Usage) || s.copies == nil) {
		return err
	}
	var same sameDatabase
	var searched string
	try := func(source backend.Place, at restore.Moment) error {
		if searched = source.String(); s.copies != nil {
			if err := same.check(ctx, source); err != nil {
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
		if !isUnsearched(last) || ctx.Err() != nil {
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
	if !isUnsearched(last) {
		return last
	}
	return err
}

// unsearched is the error of a copy that cannot be searched.
type unsearched struct{ error }

func (u unsearched) Unwrap() error { return u.error }

// isUnsearched reports whether a search has failed before it could read a chain.
func isUnsearched(err error) bool { return errors.As(err, new(unsearched)) || isMissing(err) }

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
