package copysearch

import (
	"context"
	"errors"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
)

// WithNewest begins the search for an object: it calls run with the copy that has the newest recovery point. If the
// repository of the command cannot be opened, run gets none. The search continues in [Others], also if it cannot read
// the copy that it has got.
func WithNewest(ctx context.Context, c *app.Common, log *slog.Logger,
	run func(backend.Place, catalog.Moment) error) error {
	s, err := newSearch(ctx, c, log)
	if err == nil {
		defer s.own.Close()
		s.do = run
		return s.newest(ctx, s.read)
	}
	if errors.Is(err, fault.Usage) || s.copies == nil {
		return err
	}

	return run(nil, catalog.Moment{}) // Others try the repository again, and report it
}

// WithOwn calls run with the repository of the command, or with none if that cannot be opened.
func WithOwn(ctx context.Context, c *app.Common, log *slog.Logger,
	run func(backend.Place, catalog.Moment) error) error {
	own, err := c.Open(c.Repository, log)
	if err != nil {
		log.Warn("the repository cannot be read: using only Data.fs", "err", err)
		return run(nil, catalog.Moment{})
	}
	defer own.Close()

	s := searchBeside(ctx, c, own, log)
	s.do = run
	return s.read(ctx, own, catalog.Moment{})
}
