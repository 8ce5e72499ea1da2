package repository

import (
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

// journalFate is what has become of the last transaction of a journal.
type journalFate int

const (
	isObsolete       journalFate = iota // what comes next has it, or an increment has, or a pack has removed it
	isProbablyPacked                    // it may be the only copy, and nothing suggests a loss
	isLost
)

// fate determines what has become of tid, the last transaction of a journal. data may be nil. epoch is that of the
// place.
func (l LeftJournals) fate(ctx context.Context, data *filestorage.File, p backend.Source, epoch int, of history.Name,
	tid filestorage.TID) (journalFate, error) {
	fate, increments := isLost, l.Repository
	if data != nil {
		has, isPackable, err := Keeps(ctx, data, tid)
		if err != nil || has || isPackable && isInNextDelta(ctx, p, of, tid) {
			return isObsolete, err
		}

		absence := history.Absence{TID: tid, Epoch: of.Epoch, IsRolledBack: l.Replaced}
		if isPackable && !l.Replaced {
			if absence.Zeros, absence.Pack, err = l.evidence(ctx, data, p, epoch, of, tid); err != nil {
				return isLost, err
			}
		}
		switch cause, _ := absence.Explain(); cause {
		case history.Packed:
			return isObsolete, nil
		case history.ProbablyPacked:
			if fate = isProbablyPacked; increments == nil {
				increments = l.Own
			}
		}
	}
	if increments == nil || l.Replaced {
		return fate, nil
	}

	has, err := hasIncrementWith(ctx, increments, p, tid)
	switch {
	case has:
		return isObsolete, nil
	case fate == isProbablyPacked: // a damaged increment is no reason to stop the backups
		return fate, unlessUnusable(err)
	}
	return fate, err
}

// hasIncrementWith reports whether a repository has a transaction of a journal of the place p apart from that journal.
func hasIncrementWith(ctx context.Context, repo, p backend.Source, tid filestorage.TID) (bool, error) {
	held, has, err := FindTransaction(ctx, repo, tid)
	return has && !(held.isInJournal && repo.String() == p.String()), err
}

// evidence returns the promotions since a journal, and what shows that a pack has removed its last transaction.
func (l LeftJournals) evidence(ctx context.Context, data *filestorage.File, p backend.Source, epoch int,
	of history.Name, tid filestorage.TID) (zeros history.Zeros, _ history.PackEvidence, _ error) {
	if l.Repository != nil || of.Epoch != epoch {
		log := ReadLog(p)
		if l.Repository != nil { // it has a promotion before the place does
			log = ReadLog(l.Repository)
		}
		sight := log.Sight(ctx, history.Line{}, history.Hint{})
		head := sight.Line().At
		if sight.Err != nil || head.Epoch < epoch {
			return nil, history.NoPack, sight.Err
		}
		var err error
		if zeros, err = log.Zeros(ctx, head); err != nil {
			return nil, history.NoPack, err
		}
	}
	pack, err := packSince(ctx, data, p, of, tid)
	return zeros, pack, err
}

// packSince returns the evidence of a pack for a Data.fs that is missing the last transaction of a journal after, or
// among, its marked transactions. Those marks may be older than the journal.
func packSince(ctx context.Context, data *filestorage.File, p backend.Source, of history.Name,
	tid filestorage.TID) (history.PackEvidence, error) {
	marked, err := LastMarked(ctx, data)
	if err != nil {
		return history.NoPack, err
	}
	isSeen := searchOld(ctx, data.Name()+".old", marked.TID, tid) == presentInOld

	revisions, err := revisionsIn(ctx, p, of)
	isRead := err == nil
	var lost filestorage.TID
	if isRead {
		lost, err = revisions.FirstLost(ctx, data)
	}
	if errors.Is(err, backend.ErrSealed) {
		err = nil
	}
	switch err = unlessUnusable(err); {
	case err != nil || lost != 0:
		return history.NoPack, err
	case isSeen:
		return history.SeenPack, nil
	case isRead || marked.TID > tid: // where damage or writer.key hides the objects, only a later mark shows a pack
		return history.InferredPack, nil
	}
	return history.NoPack, nil
}

// revisionsIn returns the revisions that a journal has.
func revisionsIn(ctx context.Context, p backend.Source, of history.Name) (*RevisionSet, error) {
	j, err := readFrames(ctx, p, of)
	known := &RevisionSet{}
	for i := 0; i < len(j.frames) && err == nil; i++ {
		scan := filestorage.NewChecker(journal.Name(of), j.frames[i].Start)
		scan.OnRecord = func(r filestorage.Record, _ []byte) error { known.Add(r); return nil }
		_, err = scan.Write(j.frames[i].Raw)
	}
	return known, err
}
