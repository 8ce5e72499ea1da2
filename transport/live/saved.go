package live

import (
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Saved is how far a live backup has copied a Data.fs into its repository.
type Saved struct {
	Lineage   string
	Epoch     int
	Increment history.Boundary // the end of the newest increment
	// Journal is the end of the journal after that increment, without an end hash, or else Increment.
	Journal history.Boundary
}

// ReadSaved returns what the repository has, for another process than the live backup. It is zero before the first
// increment. The error is of the kind Refused if the repository is that of another Data.fs than data.
func ReadSaved(ctx context.Context, repo backend.Dir, data string) (s Saved, err error) {
	log := repository.ReadLog(repo)
	sight := log.Sight(ctx, history.Line{}, hints.ReadOwn(ctx, repo).Log)
	if sight.Err != nil || len(sight.Epochs) == 0 {
		return s, sight.Err
	}
	head := sight.Line().At
	m := master{Options: Options{Data: data}}
	if err := m.mustHaveWritten(ctx, log, head); err != nil {
		return s, fault.New(fault.Refused, "the live backup into %s is not one of %s", repo, data).Because(err).
			Remedy("give the Data.fs and the repository of one database")
	}
	r, ok, err := log.NewestIncrement(ctx, head)
	if err != nil || !ok {
		return s, err
	}
	last, err := repository.IncrementOf(r)
	if err != nil {
		return s, err
	}
	s = Saved{Lineage: r.Lineage, Epoch: head.Epoch, Increment: r.Data.Boundary, Journal: r.Data.Boundary}
	j, err := repository.JournalAfter(ctx, log, repo, head, last)
	if err != nil && !errors.Is(err, fault.Diverged) { // which is no part of the history
		return s, err
	}
	if !j.Empty() {
		s.Journal = history.Boundary{Position: j.End, LastTID: j.LastJournalTID()}
	}
	return s, nil
}

// Covers reports whether the end of the journal is a state of the Data.fs at data that includes a transaction. A pack
// may have removed that transaction since: then the last one that is left counts.
func (s Saved) Covers(ctx context.Context, data string, tid filestorage.TID) (bool, error) {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return false, err
	}
	defer closer.Close()
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return false, err
	}
	last, _, err := f.LastBefore(ext.End)
	if err != nil || s.Journal.LastTID < min(tid, last.TID) {
		return false, err
	}
	has, _, err := repository.KeepsBefore(ctx, f, ext.End, s.Journal.LastTID)
	return has, err
}
