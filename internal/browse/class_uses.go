package browse

import (
	"context"

	"zodbrepl/internal/browse/classes"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
)

// ClassUses is the result of FindClass.
type ClassUses struct {
	Answer
	classes.Result
}

// FindClass returns the records below the path that name a class. It reads every current record of one file.
func FindClass(ctx context.Context, r Request, name classes.Name) (ClassUses, error) {
	var uses ClassUses
	s := newSearch(r, &uses.Answer)
	err := s.once(ctx, func(_ *timeline.File, found *graph.Found) error {
		if err := found.View.Rewind(ctx); err != nil {
			return err
		}

		var within *graph.Location
		if found.OID != 0 && found.Path != "/" {
			within = &s.withPath(ctx, found).Location
		}
		search := classes.NewSearch(name, found.View, within, func(err error) { uses.problem("", err) })
		m, err := s.makeMap(ctx, found.View, search.MapOptions())
		if err != nil {
			return err
		}

		uses.Result, err = search.Finish(ctx, m)
		return err
	})
	return uses, err
}
