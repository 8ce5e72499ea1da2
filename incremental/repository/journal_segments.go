package repository

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
)

// hasSegments reports whether a repository stores its journals in segments. Its writer may have no right to delete, so
// there may be thousands of old journals, each with hundreds of segments.
func hasSegments(src backend.Source) bool {
	return backend.AbilitiesOf(src).Has(backend.SegmentsJournals)
}

func segmentsOf(ctx context.Context, src backend.Source, of history.Name) ([]int64, error) {
	files, err := dirlimit.ListIfAny(ctx, src, journal.Name(of))
	return journal.Offsets(files), err
}

// errReadAll means that only the whole journal shows its last transaction.
var errReadAll = errors.New("the journal is short or damaged")

// lastInSegments is LastInJournal by the header and the last two segments.
func lastInSegments(ctx context.Context, src backend.Source, of history.Name) (end journalEnd, _ error) {
	err := checkJournalHeader(ctx, src, of)
	if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
		return journalEnd{last: sealed.Last}, nil
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return end, nil
	case isUndecodable(err) && !backend.AbilitiesOf(src).Has(backend.IsSealed):
		return end, errReadAll
	case err != nil && !errors.Is(err, fault.Corrupt):
		return end, err
	}
	offsets, err := segmentsOf(ctx, src, of)
	if err != nil {
		return end, err
	}
	var after []byte
	for i, at := range slices.Backward(offsets) {
		b, err := backend.ReadSmall(ctx, src, journal.SegmentName(of, at), journal.MaxSegment)
		if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
			return journalEnd{sealed.Last, i < len(offsets)-1}, nil
		}
		if err != nil && !errors.Is(err, fault.Corrupt) && !errors.Is(err, fs.ErrNotExist) {
			return end, err
		}
		if last, ok := journal.LastInSegment(b, after); ok {
			return journalEnd{last, i < len(offsets)-2}, nil
		}
		after = b
	}
	return end, errReadAll
}

// isUndecodable reports whether an error of reading a journal is about its stored bytes, so that no retry helps.
func isUndecodable(err error) bool {
	return errors.Is(err, fault.Corrupt) || errors.Is(err, fault.LaterFormat)
}

// readListed is readFrames for a journal that a listing has shown. One without its first segment is damaged.
func readListed(ctx context.Context, src backend.Source, of history.Name) (readable, error) {
	j, err := readFrames(ctx, src, of)
	if err != nil || j.end > 0 || j.damage != nil || !hasSegments(src) {
		return j, err
	}
	offsets, err := segmentsOf(ctx, src, of)
	if len(offsets) > 0 && offsets[0] > 0 {
		j.damage = errors.New("its first segment is missing")
	}
	return j, err
}

// UnsettledJournals returns the journals that may have transactions which no increment up to head has, and that are of
// no later epoch. Where journals are not in segments, the older ones were removed, so all count.
func UnsettledJournals(ctx context.Context, src backend.Source, head history.Name) ([]history.Name, error) {
	all, err := Journals(ctx, src)
	all = slices.DeleteFunc(all, func(of history.Name) bool { return of.Epoch > head.Epoch })
	if err != nil || len(all) == 0 || !hasSegments(src) {
		return all, err
	}
	var fork history.Name // the entry that the epoch of head continues
	if all[0].Epoch < head.Epoch {
		zero, err := ReadLog(src).Read(ctx, history.Name{Epoch: head.Epoch})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if err == nil && zero.Previous != nil {
			fork = zero.Previous.Name
		}
	}
	return slices.DeleteFunc(all, func(of history.Name) bool {
		mayContinue := func(n history.Name) bool { return of.Epoch == n.Epoch && of.Number+1 >= n.Number }
		return !mayContinue(head) && !mayContinue(fork)
	}), nil
}

// isInNextDelta reports whether the entry after that of a journal is a delta that ends with its last transaction.
func isInNextDelta(ctx context.Context, src backend.Source, of history.Name, last filestorage.TID) bool {
	r, err := ReadLog(src).Read(ctx, of.Next())
	return err == nil && r.Kind == history.Delta && r.Data.LastTID == last
}

// markAside takes a journal in segments out of the history, and returns the name of the mark.
func markAside(ctx context.Context, p backend.Place, of history.Name) (string, error) {
	mark := journal.Name(of) + journal.AsideExt
	err := p.Create(ctx, mark, []byte("This journal has transactions that are not part of the history.\n"))
	if errors.Is(err, backend.ErrExists) { // in some stores, a deleted mark keeps its name
		_, err = backend.ReadSmall(ctx, p, mark, backend.MaxCreate)
	}
	return mark, err
}

// RemoveReplacedJournals removes the journals in segments whose transactions are in increments of the history, and
// counts them. Those that were set aside stay, and so do those at the end of each epoch. It reads one or two journals
// of an epoch. A crash leaves the beginning of a journal, which the next call removes.
func RemoveReplacedJournals(ctx context.Context, p backend.Place) (removed int, err error) {
	if !hasSegments(p) {
		return 0, nil
	}
	replaced, err := replacedJournals(ctx, p)
	if err != nil {
		return 0, err
	}
	for i, of := range replaced {
		if err := p.Remove(ctx, journal.Name(of)); err != nil {
			return i, err
		}
	}
	return len(replaced), nil
}

func replacedJournals(ctx context.Context, src backend.Source) (replaced []history.Name, err error) {
	all, err := Journals(ctx, src)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	log := ReadLog(src)
	sight := log.Sight(ctx, history.Line{}, history.Hint{})
	if sight.Err != nil {
		return nil, sight.Err
	}
	for at := sight.Line().At; at.Epoch >= all[0].Epoch; {
		newest, ok, err := log.NewestIncrement(ctx, at)
		if err != nil || !ok {
			return replaced, err
		}
		older := slices.DeleteFunc(slices.Clone(all), func(of history.Name) bool {
			return of.Epoch != newest.Epoch || of.Number >= newest.Number
		})
		for ; len(older) > 0; older = older[:len(older)-1] { // a journal goes on while the next increment is made
			of := older[len(older)-1]
			end, err := confirmedJournalEnd(ctx, src, of)
			if err != nil {
				return nil, err
			}
			if end.last <= newest.Data.LastTID && !(end.isDamaged && of.Next() == newest.Name) {
				break
			}
		}
		replaced = append(older, replaced...)
		zero, err := log.Read(ctx, history.Name{Epoch: newest.Epoch})
		if errors.Is(err, fs.ErrNotExist) || err == nil && zero.Previous == nil {
			break
		}
		if err != nil {
			return nil, err
		}
		at = *zero.Previous
	}
	return replaced, nil
}
