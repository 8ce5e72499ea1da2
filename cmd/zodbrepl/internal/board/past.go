package board

import (
	"context"
	"runtime/debug"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
)

// PastReader returns the reader of the recovery points and the recent commits, for a page without a Board.
func (d Database) PastReader(ctx context.Context) *page.PastReader {
	return d.pastReader(ctx, newTurn(d.Timeout))
}

// pastReader returns the reader of the database's history for the page. It shares one turn with the readings of the
// status, and releases it after each chain, so that a long history does not delay them.
func (d Database) pastReader(ctx context.Context, t turn) *page.PastReader {
	return &page.PastReader{Read: func() page.Past {
		release := t.take()
		defer func() { release() }()
		p, err := d.readPast(ctx, func(int64, int64) {
			debug.FreeOSMemory() // a listing needs large blocks, for which the freed entries of a chain do not serve
			release()
			release = t.take()
		})
		if err != nil {
			p.Problem = err.Error()
		}
		return p
	}}
}

func (d Database) readPast(ctx context.Context, pause backend.Progress) (page.Past, error) {
	where, err := d.DB.Current()
	if err != nil {
		return page.Past{}, err
	}
	if where.Name == "" {
		return monitor.ReadPast(ctx, d.DB.Data, nil, retention.Options{}, time.Now()), nil
	}
	place, err := d.Open(ctx, where)
	if err != nil {
		return page.Past{}, err
	}
	defer place.Close()

	var next retention.Options // another host decides what is pruned in a repository that this one follows
	if where == d.DB.Repository {
		next, err = d.NextPrune()
		next.Progress = pause
	}
	return monitor.ReadPast(ctx, d.DB.Data, place, next, time.Now()), err
}

// OpenForSearch is a page.OpenRepository. The commands in the rows of a search name the repository, not the database:
// with --storage, a recovery would run the configured hooks and use the live blob directory.
func (d Database) OpenForSearch(ctx context.Context) (backend.Place, []string, error) {
	where, err := d.DB.Current()
	if err != nil {
		return nil, nil, err
	}
	if where.Name == "" {
		return nil, nil, fault.New(fault.Usage, "no repository is known for this database").
			Remedy("give the repository with --repository, or in the configuration")
	}
	place, err := d.Open(ctx, where)
	return place, d.ShownOptions(where), err
}
