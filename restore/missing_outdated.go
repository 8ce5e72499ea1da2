package restore

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/internal/fault"
)

// RefuseOutdated returns an error if a Data.fs that MayStart accepts is known to be missing the newest backed-up
// transaction, as after a return to a snapshot. The first commit of a server would branch the history. A copy that
// cannot be read does not keep a site down.
func RefuseOutdated(ctx context.Context, data string, copies []backend.Source) error {
	newest, _ := newestOf(ctx, func() ([]backend.Source, error) { return copies, nil })
	if newest == nil || newest.Upto == 0 {
		return ctx.Err()
	}
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return unusable(data, err)
	}
	defer closer.Close()

	c := continuity.Descent(f, newest.Source, lastIncrement(ctx, newest.Source))
	c.Newest.TID, c.Budget = newest.Upto, continuity.Glance
	v, err := c.Decide(ctx)
	if err != nil || v.Relation != continuity.RolledBack && v.Relation != continuity.Foreign {
		return ctx.Err()
	}
	return fault.New(fault.Diverged, "%s is outdated or another database: it is missing transaction %s (%s), which "+
		"%s has", data, newest.Upto, fault.Time(newest.Upto.Time()), newest.Source).Keeping("nothing was written").
		Remedy("to recover the database, rename the file and start again: mv %s %s\n"+
			"to continue without the missing transactions: %s", fault.Quote(data), fault.Quote(unusedName(data)),
			fault.Run("backup", "--replaced"))
}
