package repository

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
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

// HasTransactionAfter reports whether an increment after an entry has a transaction, or a journal has.
func HasTransactionAfter(ctx context.Context, src backend.Source, entry *history.Entry,
	tid filestorage.TID) (bool, error) {
	// The journals come first: a journal may be removed as soon as an increment with its commits has arrived.
	if has, err := wasJournaledAfter(ctx, src, entry, tid); has || err != nil {
		return has, err
	}
	_, ok, err := findTransaction(ctx, src, entry.Name, tid)
	return ok, err
}

// wasJournaledAfter reports whether a frame in any journal of an entry's epoch ends with a transaction that is later
// than the increment before that entry. A live backup begins no journal after the entries of another backup that it
// notices late, so the journal may be several entries before or after the newest one that has arrived.
func wasJournaledAfter(ctx context.Context, src backend.Source, entry *history.Entry,
	tid filestorage.TID) (bool, error) {
	if entry.Previous == nil {
		return false, nil
	}
	before, ok, err := ReadLog(src).NewestIncrement(ctx, *entry.Previous)
	if err != nil || !ok || before.Data.LastTID >= tid { // a journal from before a rollback shows nothing
		return false, unlessLogProblem(err)
	}

	all, err := Journals(ctx, src)
	if err != nil {
		return false, err
	}
	for _, of := range slices.Backward(all) {
		if of.Epoch != entry.Epoch {
			continue
		}
		j, err := readFrames(ctx, src, of)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(j.frames, func(f journal.Frame) bool { return f.Last == tid }) {
			return true, nil
		}
	}
	return false, nil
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
