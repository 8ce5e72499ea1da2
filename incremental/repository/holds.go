package repository

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/streams"
)

// Held is the place of a transaction in the history of a repository.
type Held struct {
	Epoch    int // of the increment, or of the entry behind which the journal has it
	Timeline history.Timeline

	isInJournal bool
}

// FindTransaction finds a transaction in the history of a repository, and in its journal. ok is false if neither has
// it: it is stale, was packed or pruned away, or did not arrive yet. The newest increments are read first, and only
// those whose entry does not exclude the tid.
func FindTransaction(ctx context.Context, src backend.Source, tid filestorage.TID) (held Held, ok bool, err error) {
	return findTransaction(ctx, src, history.Name{}, tid)
}

// HasTransactionAfter reports whether an increment after an entry has a transaction, or the journal has.
func HasTransactionAfter(ctx context.Context, src backend.Source, entry history.Name,
	tid filestorage.TID) (bool, error) {
	_, ok, err := findTransaction(ctx, src, entry, tid)
	return ok, err
}

func findTransaction(ctx context.Context, src backend.Source, after history.Name,
	tid filestorage.TID) (held Held, ok bool, err error) {
	repo, err := OpenAbridged(ctx, src, dirlimit.Recent)
	if err != nil {
		return held, false, err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return held, false, err
	}
	held.Timeline = past.Timeline
	if inc, err := past.Journal(ctx, src); err != nil {
		return held, false, err
	} else if held.Epoch = past.Head.Epoch; !inc.Empty() {
		if has, err := inc.Has(ctx, src, tid); has || err != nil {
			held.isInJournal = has
			return held, has, err
		}
	}
	for _, chain := range slices.Backward(ByChain(past.Increments)) {
		if chain, _, err = repo.Logged(ctx, chain); err != nil {
			return held, false, err
		}
		for _, inc := range slices.Backward(chain) {
			if inc.Entry.Compare(after) <= 0 {
				return held, false, nil
			}
			d := inc.Entry.Data
			held.Epoch = inc.Entry.Epoch
			if d.LastTID == tid {
				return held, true, nil
			}
			if inc.Empty() || tid < d.FirstTID || tid > d.LastTID {
				continue
			}
			if has, err := inc.Has(ctx, src, tid); has || err != nil {
				return held, has, err
			}
		}
	}
	return held, false, nil
}

// Has reads the whole increment to see whether it has a transaction. A damaged increment is an error, also if the
// damage is after that transaction.
func (i Increment) Has(ctx context.Context, src backend.Source, tid filestorage.TID) (bool, error) {
	found := false
	check := filestorage.NewChecker(i.File, i.Start)
	check.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
		if found = h.TID == tid; found {
			return streams.ErrEnough
		}
		return nil
	}
	err := i.Copy(ctx, src, streams.ToEnd(check), 0)
	return found && err == nil, err
}
