package lostwork

import (
	"context"
	"fmt"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/period"
)

// Limit is how long the search for the changed items may delay a command. Tests change it.
var Limit = 15 * time.Second

// Find reads the work after a transaction in a Data.fs that is about to lose it. r has the log and the progress.
func Find(ctx context.Context, r browse.Request, data string, since filestorage.TID) (work *period.Work) {
	ctx, cancel := context.WithTimeoutCause(ctx, Limit, fmt.Errorf("the search was ended after %s", Limit))
	defer cancel()
	defer func() {
		if failure := recover(); failure != nil {
			work = &period.Work{IsPartial: true, Problems: []string{fmt.Sprint("internal error: ", failure)}}
		}
	}()

	r.Data = data
	r.Since = since
	return new(period.WorkSince(ctx, r))
}
