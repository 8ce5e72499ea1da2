package monitor

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func sameEntry(a, b history.Record) bool { return a.Name == b.Name }

// findFiles makes it the problem of a copy if the data file of one of some entries is missing. An entry alone does not
// show that a repository has its transactions.
func (c *Copy) findFiles(ctx context.Context, src backend.Source, entries []history.Record) error {
	for _, e := range entries {
		inc, err := repository.IncrementOf(e)
		if err != nil || inc.Empty() {
			continue
		}
		f, err := src.Open(ctx, inc.File)
		if errors.Is(err, fs.ErrNotExist) {
			c.fail(fault.New(fault.Gap, "%s is missing, although %s refers to it", inc.File, e.Name.Path()).
				Remedy("%s", inc.NextStep(src.String())))
			return nil
		}
		if err != nil {
			return err
		}
		f.Close()
	}
	return nil
}
