package repository

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/internal/fault"
)

// Shares reports whether a Data.fs and the newest chain have a transaction in common, or the repository has none. The
// error is one of reading Data.fs or the repository.
//
// A pack keeps the tids of what it keeps, so one tid is enough. The first and the last of each increment are compared
// first. If no pack has changed Data.fs, it has the first one, or ends before it. Otherwise the chain is read, up to
// the first common tid; a missing or damaged increment is passed over. The answer identifies the database, and is no
// evidence that a transaction is backed up.
func (r *Repository) Shares(ctx context.Context, data *filestorage.File, log *slog.Logger) (bool, error) {
	chains, _, err := r.Chains(ctx)
	if err != nil || len(chains) == 0 || chains[len(chains)-1].End() <= filestorage.MagicSize {
		return err == nil, err
	}
	chain := chains[len(chains)-1]
	known := make(map[filestorage.TID]bool)
	mustRead := false
	for _, inc := range chain.Increments {
		if inc.Entry != nil {
			known[inc.Entry.Data.FirstTID], known[inc.Entry.Data.LastTID] = true, true
		} else {
			mustRead = true
		}
	}
	var tids []filestorage.TID
	for t, err := range salvage.Transactions(data, filestorage.MagicSize) {
		if err != nil {
			return false, err
		}
		if known[t.TID] {
			return true, nil
		}
		mustRead = mustRead || t.Status == filestorage.StatusPacked
		tids = append(tids, t.TID)
	}
	if !mustRead {
		return false, nil
	}
	slices.Sort(tids)
	found := false
	for _, inc := range chain.Increments {
		check := filestorage.NewChecker(inc.File, inc.Start)
		salvage.Continue(check)
		check.OnRecord = func(rec filestorage.Record, _ []byte) error {
			if _, found = slices.BinarySearch(tids, rec.TID); found {
				return io.EOF // enough
			}
			return nil
		}
		if err := r.Copy(ctx, inc, check); found || ctx.Err() != nil {
			return found, ctx.Err()
		} else if fault.IsUnusable(err) || errors.Is(err, filestorage.ErrNotFileStorage) {
			log.Warn("an increment cannot be read", "increment", inc.File, "err", err)
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}
