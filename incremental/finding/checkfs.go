package finding

import (
	"context"
	"errors"
	"log/slog"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// SettleCheck records the result of filestorage.File.CheckFile for the Data.fs at the path data.
func (r *Record) SettleCheck(ctx context.Context, log *slog.Logger, data string, report filestorage.FileReport,
	problem error) {
	if problem != nil && !errors.Is(problem, fault.Corrupt) { // the file could not be read
		return
	}
	var incomplete error
	switch {
	case report.Tail == "" || report.BadPointers > 0: // without a tail, the check has ended at damage
		r.Settle(ctx, log, DamagedData, Thorough, data, problem)
		return
	case report.Tail == filestorage.TailDamaged.String():
		r.Settle(ctx, log, DamagedData, Recent, data, problem)
		return
	case report.Tail == filestorage.TailTorn.String():
		incomplete = problem
	}
	r.Settle(ctx, log, DamagedData, Thorough, data, nil)
	r.Settle(ctx, log, IncompleteEnd, Recent, data, incomplete)
	if report.Reversed > 0 {
		r.Keep(ctx, log, Unordered(data))
	} else {
		r.Settle(ctx, log, UnorderedTIDs, Thorough, data, nil)
	}
}

// ClearRebuilt clears the findings about a Data.fs that was replaced by one that was built from verified increments.
// Those have the structure that a backup checks, but may have any fault that only check-fs finds.
func ClearRebuilt(ctx context.Context, data string) error {
	r := Open(ctx, data, nil)
	return errors.Join(r.Clear(ctx, DamagedData, Broad), r.Clear(ctx, IncompleteEnd, Broad),
		r.Clear(ctx, AlteredData, Broad))
}
