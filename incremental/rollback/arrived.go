package rollback

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Arrived reports whether a source has a full backup, after what a standby has applied, that ends before a transaction
// which the standby has or would get on its way there, and no pack explains that. watch would refuse it. data is the
// standby's Data.fs.
//
// Arrived reads no full backup. So it misses a rollback whose site has committed before that backup was made.
func Arrived(ctx context.Context, src backend.Source, applied repository.Boundary, data *filestorage.File) (
	bool, error) {
	log := repository.ReadLog(src)
	_, last, err := newestIncrement(ctx, log)
	for err == nil && last.Entry != nil && last.Data.Chain.Compare(applied.Entry.Name) > 0 {
		var full history.Record
		if full, _, err = log.FullOf(ctx, last); full.Entry == nil || full.Previous == nil {
			break
		}
		if last, _, err = log.NewestIncrement(ctx, *full.Previous); err != nil {
			break
		}

		had := applied.LastTID
		if last.Entry != nil && last.Epoch == full.Epoch {
			had = max(had, last.Data.LastTID)
		}
		if isRollback, err := goesBack(ctx, src, full, had, data); isRollback || err != nil {
			return isRollback, err
		}
	}
	return false, err
}

// goesBack reports whether a full backup has given up a transaction.
func goesBack(ctx context.Context, src backend.Source, full history.Record, had filestorage.TID,
	data *filestorage.File) (bool, error) {
	if full.Data.LastTID >= had {
		return false, nil
	}
	if full.Data.PackedTo >= full.Data.LastTID { // a pack may have removed it, unless Data.fs has the same bytes
		isPrefix, err := repository.Boundary{Boundary: full.Data.Boundary}.Holds(data)
		if !isPrefix || err != nil {
			return false, err
		}
	}

	// A journal runs ahead of a full backup that is being shipped.
	isKept, err := repository.HasTransactionAfter(ctx, src, full.Name, had)
	return !isKept && err == nil, err
}
