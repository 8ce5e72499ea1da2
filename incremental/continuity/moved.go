package continuity

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// HasCommitAfter reports whether a Data.fs has the last transaction of the newest increment, and that was committed
// after a promotion. The master that the promotion has replaced never has such a transaction.
func HasCommitAfter(ctx context.Context, f *filestorage.File, promoted, newest *history.Entry) (bool, error) {
	if newest.Epoch != promoted.Epoch || newest.Data.LastTID <= promoted.Promotion.Boundary.LastTID {
		return false, nil
	}

	end := repository.Boundary{Boundary: newest.Data.Boundary}
	if holds, err := end.Holds(f); holds || err != nil {
		return holds, err
	}

	packed := Case{File: f}
	presence, err := packed.seekAmong(ctx, end.LastTID)
	return presence == Present, err
}

// maxSearched bounds the requests of HasMovedFrom.
const maxSearched = 1000

// HasMovedFrom reports whether a host and path have written the newest epoch of a log, and another host or path has
// adopted that epoch since. It finds the first writer of the epoch, and those of the last maxSearched entries.
func HasMovedFrom(ctx context.Context, log *history.Log, s history.Sight, host, path string) (bool, error) {
	if len(s.Epochs) == 0 {
		return false, s.Err
	}
	host, path = history.Printable(host), history.Printable(path)
	epoch := s.Epochs[len(s.Epochs)-1]
	if !epoch.Kind.Increment() || epoch.Path == history.Unrecorded || epoch.Host == host && epoch.Path == path {
		return false, nil
	}

	names := []history.Name{epoch.Head.Zero()}
	for n := epoch.Head.Name; n.Number > 0 && len(names) <= maxSearched; n.Number-- {
		names = append(names, n)
	}
	for r := range log.Entries(ctx, names) {
		switch {
		case errors.Is(r.Err, fs.ErrNotExist): // retention has removed it
		case r.Err != nil:
			return false, r.Err
		case r.Record.Host == host && r.Record.Entry.Path == path:
			return true, nil
		}
	}
	return false, ctx.Err()
}
