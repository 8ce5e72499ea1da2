package classes

import (
	"context"

	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Uses is the result of Find.
type Uses struct {
	browse.Answer
	Result
}

// Find returns the records below the path that name a class. It reads every current record of one file.
func Find(ctx context.Context, r browse.Request, name Name) (Uses, error) {
	var uses Uses
	s := browse.NewSearch(r, &uses.Answer)
	err := s.Once(ctx, func(_ *timeline.File, found *graph.Found) error {
		if err := found.View.Rewind(ctx); err != nil {
			return err
		}

		var within *graph.Location
		if found.OID != 0 && found.Path != "/" {
			within = &s.WithPath(ctx, found).Location
		}
		search := NewSearch(name, found.View, within, func(err error) { uses.AddProblem("", err) })
		m, err := s.MakeMap(ctx, found.View, search.MapOptions())
		if err != nil {
			return err
		}

		uses.Result, err = search.Finish(ctx, m)
		return err
	})
	return uses, err
}
