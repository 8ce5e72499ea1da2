package repository

import (
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
)

// journalEnd is how far a journal could be read.
type journalEnd struct {
	last      filestorage.TID // 0: no transaction
	isDamaged bool            // it may have later transactions
}

func readJournalEnd(ctx context.Context, src backend.Source, of history.Name) (end journalEnd, err error) {
	if hasSegments(src) {
		if end, err := lastInSegments(ctx, src, of); !errors.Is(err, errReadAll) {
			return end, err
		}
	}
	j, err := readFrames(ctx, src, of)
	if errors.Is(j.damage, fault.LaterFormat) {
		return end, laterJournal(fault.Path(src, journal.Name(of)), j.damage).Keeping("the journal is unchanged")
	}
	if end.isDamaged = j.damage != nil; len(j.frames) > 0 {
		end.last = j.frames[len(j.frames)-1].Last
	}
	return end, err
}

// confirmedJournalEnd returns the end of a journal that may be removed or overwritten. A short read looks like a
// journal that is being written, so the journal is read twice, and the read that gets further counts.
func confirmedJournalEnd(ctx context.Context, src backend.Source, of history.Name) (journalEnd, error) {
	first, err := readJournalEnd(ctx, src, of)
	if err != nil {
		return first, err
	}
	second, err := readJournalEnd(ctx, src, of)
	if first.last > second.last || first.last == second.last && first.isDamaged {
		return first, err
	}
	return second, err
}
