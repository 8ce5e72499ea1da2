package standby

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// applyJournal applies what the journal of the source brings ahead of the next increment, and reports whether there is
// a journal. One that cannot be used changes nothing.
//
// A master does not learn at once that its epoch was closed. The node that closes it reads the journal after that, and
// what comes later is no part of the history. So bytes count only if the log still ended here after they were read.
func (s *follower) applyJournal(ctx context.Context) (there bool, err error) {
	if s.state.isDry {
		if _, err := s.source.log.Read(ctx, s.state.current.Applied.Entry.Next()); !errors.Is(err, fs.ErrNotExist) {
			return false, unreadable(ctx, err)
		}
		return s.applyJournalTo(ctx, math.MaxInt64)
	}
	if err := s.applyLateJournal(ctx); err != nil {
		return true, err
	}
	endsHere := func(ctx context.Context) (bool, error) { return s.journals.endsHere(ctx, s.source.log) }
	return s.applyFrom(ctx, &s.journals.tail, s.state.current.Applied.Entry, math.MaxInt64, endsHere)
}

// applyJournalTo is applyJournal up to a position of Data.fs, for an epoch that was closed.
func (s *follower) applyJournalTo(ctx context.Context, limit int64) (there bool, err error) {
	if s.state.isDry {
		return true, rehearsal{s}.journal(ctx, limit)
	}
	return s.applyFrom(ctx, &s.journals.tail, s.state.current.Applied.Entry, limit, always)
}

// always lets all bytes of a journal count.
func always(context.Context) (bool, error) { return true, nil }

// applyLateJournal applies what a promoted host had of the journal before its promotion, if that reaches the source
// after the promotion was applied here. The host may be lost before its first backup has copied those commits.
func (s *follower) applyLateJournal(ctx context.Context) error {
	at := s.state.current.Applied
	behind, limit := at.Entry, int64(math.MaxInt64)
	for _, z := range slices.Backward(s.state.current.Led()) {
		if z.Kind != history.Promoted || z.Name != behind.Name {
			break
		}
		behind, limit = *z.Previous, min(limit, z.Promotion.Boundary.Position)
	}
	if behind == at.Entry || at.Position >= limit {
		return nil
	}
	isRecoverable := func(ctx context.Context) (bool, error) {
		return s.journals.isRecoverable(ctx, s.source.log, s.state.current.Applied.Entry)
	}
	_, err := s.applyFrom(ctx, &s.journals.late, behind, limit, isRecoverable)
	return err
}

// applyFrom applies the journal behind an entry, up to a position. t is how far it was read.
func (s *follower) applyFrom(ctx context.Context, t *tail, behind history.Ref, limit int64,
	counts func(context.Context) (bool, error)) (there bool, err error) {
	if s.source.log == nil || s.local.file == nil || s.state.current.Applied.Position == 0 || s.local.ownTail {
		return false, nil
	}
	if t.entry != behind {
		*t = tail{entry: behind, of: behind}
	}
	for {
		if t.bad && s.source.has(backend.SegmentsJournals) { // segments never change
			return true, nil
		}
		b, err := s.src.Tail(ctx, journal.Name(t.of.Name), t.at)
		switch {
		case errors.Is(err, fs.ErrNotExist) && t.of != behind: // it is about to begin
			return false, nil
		case errors.Is(err, fs.ErrNotExist):
			*t = tail{}
			return false, nil
		case errors.Is(err, backend.ErrShort): // it was begun anew
			*t = tail{entry: behind, of: t.of}
			return true, nil
		case err != nil:
			return false, unreadable(ctx, err)
		case len(b) == 0 || t.bad:
			return true, nil
		}
		if ok, err := counts(ctx); !ok || err != nil {
			return false, err
		}
		t.at += int64(len(b))
		s.journals.framed = time.Now()
		t.rest = append(t.rest, b...)
		if err := s.applyFrames(ctx, t, limit); err != nil {
			*t = tail{} // what was read and not applied is read again
			return true, err
		}
		if !t.doubt.IsZero() {
			return true, nil
		}
	}
}

// applyFrames applies the whole frames that were read, in one step.
func (s *follower) applyFrames(ctx context.Context, t *tail, limit int64) error {
	frames, err := s.journals.decode(t, s.local.file, s.state.current, limit)
	if err != nil {
		return err
	}
	if len(frames.raw) > 0 {
		err = s.applyRaw(ctx, t, frames.inc, frames.raw)
	} else if frames.hasBlobs {
		_, err = s.blobs.bring(ctx, s.state, false, frames.inc)
	}
	_, unusable := errors.AsType[*unusableError](err)
	if unusable && fault.IsUnusable(err) { // the source has lost a blob
		s.journals.leaveJournal(t, err)
		t.lost = err
		return nil
	}
	if err == nil && !t.bad && frames.next != (history.Ref{}) {
		*t = tail{entry: t.entry, of: frames.next}
	}
	return err
}

// applyRaw appends transactions of a journal to Data.fs.
func (s *follower) applyRaw(ctx context.Context, t *tail, inc repository.Increment, raw []byte) error {
	if err := s.mayReplay(ctx); err != nil {
		return err
	}
	from := inc.Start
	seg := segment{inc: inc, Applied: s.state.current.Applied}
	check := filestorage.NewChecker(inc.File, from)
	check.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
		seg.TIDs = append(seg.TIDs, h.TID)
		return nil
	}
	_, err := check.Write(raw)
	if err == nil {
		err = check.Close()
	}
	if ext := check.Extent(); err == nil && (ext.End != from+int64(len(raw)) || ext.First <= seg.LastTID) {
		err = errors.New("the journal does not continue this Data.fs")
	}
	if err != nil {
		s.journals.leaveJournal(t, err)
		return nil
	}
	var hash repository.EndHasher
	if err := hash.Seed(s.local.file, from); err != nil {
		return err
	}
	hash.Write(raw)
	seg.Position = check.Extent().End
	seg.LastTID = check.Extent().Last
	seg.EndHash = hash.EndHash()
	seg.Whole = false
	return s.append(ctx, &step{last: seg, deltas: 1, lists: []repository.Increment{inc}, spool: raw})
}
