package standby

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// tail is the journal behind the last entry that is applied, as far as it was read, or one that continues it.
type tail struct {
	entry history.Ref // behind which it began
	of    history.Ref // behind which the journal is
	dec   journal.Decoder
	at    int64     // offset in the journal
	rest  []byte    // what was read before at: the beginning of a frame
	doubt time.Time // since when the next frame does not hold; zero: it does
	bad   bool      // it is of no use for now; the next increment has what it has
	lost  error     // why: the source has lost a blob

	problem  error     // the last result of lostInJournal
	examined time.Time // when that was
}

// doubtFor is how long a frame that does not hold is read again: some servers write the pieces of a file in any order.
const doubtFor = 2 * time.Second

// applyJournal applies what the journal of the source brings ahead of the next increment, and reports whether there is
// a journal. One that cannot be used changes nothing.
//
// A master does not learn at once that its epoch was closed. The node that closes it reads the journal after that, and
// what comes later is no part of the history. So bytes count only if the log still ended here after they were read.
func (s *follower) applyJournal(ctx context.Context) (there bool, err error) {
	if err := s.applyLateJournal(ctx); err != nil {
		return true, err
	}
	return s.applyFrom(ctx, &s.tail, s.state.Applied.Entry, math.MaxInt64, s.endsHere)
}

// applyJournalTo is applyJournal up to a position of Data.fs, for an epoch that was closed.
func (s *follower) applyJournalTo(ctx context.Context, limit int64) (there bool, err error) {
	return s.applyFrom(ctx, &s.tail, s.state.Applied.Entry, limit, always)
}

// always lets all bytes of a journal count.
func always(context.Context) (bool, error) { return true, nil }

// applyLateJournal applies what a promoted host had of the journal before its promotion, if that reaches the source
// after the promotion was applied here. The host may be lost before its first backup has copied those commits.
func (s *follower) applyLateJournal(ctx context.Context) error {
	at := s.state.Applied
	behind, limit := at.Entry, int64(math.MaxInt64)
	for _, z := range slices.Backward(s.state.Led()) {
		if z.Kind != history.Promoted || z.Name != behind.Name {
			break
		}
		behind, limit = *z.Previous, min(limit, z.Promotion.Boundary.Position)
	}
	if behind == at.Entry || at.Position >= limit {
		return nil
	}
	_, err := s.applyFrom(ctx, &s.late, behind, limit, s.isRecoverable)
	return err
}

// isRecoverable reports whether a recovery would use the journal. A promoted host may have had other transactions.
func (s *follower) isRecoverable(ctx context.Context) (bool, error) {
	inc, err := journalAfter(ctx, s.log, s.src, s.state.Applied.Entry)
	if err != nil && !errors.Is(err, fault.Diverged) {
		return false, err
	}
	if err != nil && ctx.Err() == nil {
		s.leaveJournal(&s.late, err)
	}
	return err == nil && !inc.Empty(), ctx.Err()
}

// endsHere reports whether the log has no entry behind the one that is applied, nor behind the one of the journal.
func (s *follower) endsHere(ctx context.Context) (bool, error) {
	for _, e := range slices.Compact([]history.Ref{s.tail.entry, s.tail.of}) {
		if _, err := s.log.Read(ctx, e.Next()); !errors.Is(err, fs.ErrNotExist) {
			return false, unreadable(ctx, err)
		}
	}
	return true, nil
}

// applyFrom applies the journal behind an entry, up to a position. t is how far it was read.
func (s *follower) applyFrom(ctx context.Context, t *tail, behind history.Ref, limit int64,
	counts func(context.Context) (bool, error)) (there bool, err error) {
	if s.log == nil || s.file == nil || s.state.Applied.Position == 0 || s.ownTail {
		return false, nil
	}
	if t.entry != behind {
		*t = tail{entry: behind, of: behind}
	}
	for {
		if t.bad && s.sourceIs(backend.SegmentsJournals) { // segments never change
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
		t.at, s.framed = t.at+int64(len(b)), time.Now()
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
	from, end := s.state.Applied.Position, s.state.Applied.Position
	var raw []byte
	var blobs []blob.Blob
	var why error
	var next history.Ref
	b := t.rest
	for {
		f, n, err := t.dec.Next(b)
		if why = err; err != nil || n == 0 {
			break
		}
		b = b[n:]
		if f == nil {
			if h := t.dec.Header; h.Lineage != s.state.Lineage || h.Entry != t.of || h.Boundary.Position > from {
				why = errors.New("the journal does not continue this node's history")
				break
			}
			continue
		}
		if next = f.Next; f.Start >= limit || next != (history.Ref{}) {
			break
		}
		f.Raw = f.Raw[:min(f.End, limit)-f.Start]
		have := min(max(0, end-f.Start), int64(len(f.Raw)))
		if have > 0 {
			own := make([]byte, have)
			if _, err := s.file.ReadAt(own, f.Start); err != nil {
				return err
			}
			if !bytes.Equal(own, f.Raw[:have]) {
				return s.diverged(fmt.Sprintf("its transactions after position %d differ from those in %s", f.Start,
					journal.Name(t.of.Name)))
			}
		}
		raw = append(raw, f.Raw[have:]...)
		blobs = append(blobs, f.Blobs...) // also of what is here: the blob directory may be new
		end = max(end, f.Start+int64(len(f.Raw)))
	}
	if t.doubt.IsZero() || len(b) < len(t.rest) {
		t.doubt = s.now()
	}
	t.rest = slices.Clone(b)
	switch doubtful := errors.Is(why, fault.Corrupt); {
	case doubtful && s.now().Sub(t.doubt) < doubtFor:
		t.at, t.rest = t.at-int64(len(b)), nil
	case doubtful && t.dec.Torn(b): // nobody lacks anything; follow reads it again, for a master may continue it
		t.bad, t.doubt = true, time.Time{}
	case why != nil:
		s.leaveJournal(t, why)
		fallthrough
	default:
		t.doubt = time.Time{}
	}
	inc := repository.InJournal(t.of.Name, from, raw, blobs)
	var err error
	if len(raw) > 0 {
		err = s.applyRaw(ctx, t, inc, raw)
	} else if len(blobs) > 0 {
		err = s.bringBlobs(ctx, false, inc)
	}
	_, unusable := errors.AsType[*unusableError](err)
	if unusable && fault.IsUnusable(err) { // the source has lost a blob
		s.leaveJournal(t, err)
		t.lost = err
		return nil
	}
	if err == nil && !t.bad && next != (history.Ref{}) {
		*t = tail{entry: t.entry, of: next}
	}
	return err
}

// leaveJournal leaves a journal alone that cannot be used.
func (s *follower) leaveJournal(t *tail, why error) {
	t.bad = true
	s.logger.Warn("a journal cannot be used: its transactions come with the next increment", "repository", s.src,
		"entry", t.of.Name, "err", why)
}

// lostInJournal returns an error when the source has more than this node, in a journal that nobody can use.
func (s *follower) lostInJournal(ctx context.Context) error {
	if s.src == nil || s.state.Applied.Entry == (history.Ref{}) {
		return nil
	}
	why := s.tail.lost
	found, err := repository.JournalProblems(ctx, s.src, s.state.Applied.Entry)
	switch {
	case err != nil:
		return unreadable(ctx, err)
	case len(found) > 0:
		why = found[0]
	}
	if why == nil {
		return nil
	}
	return fault.New(nil, "the master's latest commits may be missing").Because(why).
		Keeping("Data.fs is complete up to %s", node.TimeText(s.state.Applied.LastTID)).
		Remedy("%s", fault.UnlessLater(why, fault.Text("if the master is running, wait for its next increment, which "+
			"contains these commits\nif the master is lost, restore the file from another copy of the repository")))
}

// applyRaw appends transactions of a journal to Data.fs.
func (s *follower) applyRaw(ctx context.Context, t *tail, inc repository.Increment, raw []byte) error {
	if err := s.mayReplay(ctx); err != nil {
		return err
	}
	from := inc.Start
	seg := segment{inc: inc, Applied: s.state.Applied}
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
		s.leaveJournal(t, err)
		return nil
	}
	var hash repository.EndHasher
	if err := hash.Seed(s.file, from); err != nil {
		return err
	}
	hash.Write(raw)
	seg.Position, seg.LastTID, seg.EndHash = check.Extent().End, check.Extent().Last, hash.EndHash()
	seg.Whole = false
	return s.append(ctx, &step{last: seg, deltas: 1, lists: []repository.Increment{inc}, spool: raw})
}

// overlap passes on what is written to it, but for the first bytes, which are here already. It compares those, unless
// own is nil.
type overlap struct {
	own     io.ReaderAt
	at      int64
	left    int64
	rest    io.Writer
	differs bool
	err     error // of reading own
}

func (o *overlap) Write(p []byte) (int, error) {
	n := min(int64(len(p)), o.left)
	if n > 0 && o.own != nil && o.err == nil && !o.differs {
		own := make([]byte, n)
		_, o.err = o.own.ReadAt(own, o.at)
		o.differs = o.err == nil && !bytes.Equal(own, p[:n])
	}
	o.at, o.left = o.at+n, o.left-n
	if int(n) == len(p) {
		return len(p), nil
	}
	m, err := o.rest.Write(p[n:])
	return int(n) + m, err
}
