package repository

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
)

// maxJournal is the most bytes of a journal that are read at once. A live backup begins a new one much earlier.
const maxJournal = 80 << 20

// Journal returns what a live backup has brought behind the newest increment, as an increment that has neither a stamp
// nor an entry. It is empty when there is nothing, or nothing that can be used: see package journal. The error is of
// the kind Diverged when the journal is no part of the history. After any other error, such as backend.ErrSealed, the
// journal may have transactions.
func (p *Past) Journal(ctx context.Context, src backend.Source) (inc Increment, err error) {
	if len(p.Increments) == 0 {
		return inc, nil
	}
	return JournalAfter(ctx, ReadLog(src), src, p.Head, p.Increments[len(p.Increments)-1])
}

// JournalAfter is Past.Journal for the increment last and the entries behind it, up to head.
func JournalAfter(ctx context.Context, log *history.Log, src backend.Source, head history.Ref,
	last Increment) (Increment, error) {
	var promoted *history.Record // behind the journal, with least of it: the rest is no part of the history
	for at := head; last.Entry != nil; {
		from, inc, err := readJournal(ctx, src, at)
		if err != nil {
			return Increment{}, err
		}
		if from != last.Boundary().Boundary {
			inc = Increment{}
		}
		if at == last.Entry.Ref() && inc.Empty() && last.Entry.Previous != nil {
			if inc, err = inEarlierJournal(ctx, log, src, last); err != nil {
				return Increment{}, err
			}
		}
		if !inc.Empty() && promoted != nil {
			return inc.upTo(*promoted)
		}
		if !inc.Empty() || at == last.Entry.Ref() {
			return inc, nil
		}
		r, err := log.Read(ctx, at.Name)
		if err != nil || r.Previous == nil {
			return Increment{}, unlessLogProblem(err)
		}
		if r.Kind == history.Promoted &&
			(promoted == nil || r.Promotion.Boundary.Position < promoted.Promotion.Boundary.Position) {
			promoted = &r
		}
		if at, err = log.Before(ctx, r.Entry); err != nil {
			return Increment{}, unlessLogProblem(err)
		}
	}
	return Increment{}, nil
}

// inEarlierJournal returns the transactions after an increment that are in the journal of an earlier entry. A live
// backup continues its journal until the next one has begun. A full backup by hand adds two entries meanwhile: a
// delta, and itself.
func inEarlierJournal(ctx context.Context, log *history.Log, src backend.Source, last Increment) (Increment, error) {
	end := last.Boundary().Boundary
	inc, err := journalFrom(ctx, src, *last.Entry.Previous, end)
	if err != nil || !inc.Empty() || last.Kind != history.Full {
		return inc, err
	}

	delta, err := log.Read(ctx, last.Entry.Previous.Name)
	if err != nil {
		return inc, unlessLogProblem(err)
	}
	if delta.Kind != history.Delta || delta.Previous == nil || delta.Data.LastTID > end.LastTID { // or a rollback
		return inc, nil
	}
	return journalFrom(ctx, src, *delta.Previous, end)
}

// journalFrom returns the transactions after a boundary in the journal of an entry, if it has that boundary.
func journalFrom(ctx context.Context, src backend.Source, entry history.Ref,
	from history.Boundary) (Increment, error) {
	_, all, err := readJournal(ctx, src, entry)
	sealed, isSealed := errors.AsType[*backend.SealedError](err)
	if err != nil && !(isSealed && sealed.Last <= from.LastTID) {
		return Increment{}, err
	}
	_, after, _ := all.cut(from)
	return after, nil
}

// unlessLogProblem returns nil for a missing or damaged entry, which the readers of the log report themselves.
func unlessLogProblem(err error) error {
	if isUndecodable(err) {
		return nil
	}
	return unlessUnusable(err)
}

// upTo returns the part of a journal that the host had which an entry promoted.
func (i Increment) upTo(promoted history.Record) (Increment, error) {
	had := promoted.Promotion.Boundary
	switch {
	case had.Position >= i.End:
		return i, nil
	case had.Position <= i.Start:
		return Increment{}, nil
	}
	i, _, ok := i.cut(*had)
	if !ok {
		return i, fault.New(fault.Diverged, "the transactions in %s differ from those of %s, which was promoted at "+
			"position %d, with transaction %s", i.File, promoted.Host, had.Position, had.LastTID).
			Remedy("run a backup on %s: the next increment has the transactions of that host", promoted.Host)
	}
	return i, nil
}

// cut returns the parts of a journal before and after a boundary. ok is false, and both are empty, when it is none in
// the journal.
func (i Increment) cut(at history.Boundary) (before, after Increment, ok bool) {
	before, after = Increment{File: i.File}, Increment{File: i.File}
	if at.Position <= i.Start || at.Position > i.End {
		return before, after, false
	}
	raw := i.raw[:at.Position-i.Start]
	check := filestorage.NewChecker(i.File, i.Start)
	_, err := check.Write(raw)
	if err == nil {
		err = check.Close()
	}
	if err != nil || check.Extent().Last != at.LastTID {
		return before, after, false
	}
	before, after = i, i
	before.raw, before.End = raw, at.Position
	after.raw, after.Start = i.raw[len(raw):], at.Position
	before.blobs, after.blobs = nil, nil
	for _, b := range i.blobs {
		if b.TID <= at.LastTID {
			before.blobs = append(before.blobs, b)
		} else {
			after.blobs = append(after.blobs, b)
		}
	}
	return before, after, true
}

// InJournal returns what the journal behind an entry brings from a position of Data.fs on, as an increment that has
// neither a stamp nor an entry.
func InJournal(behind history.Name, start int64, raw []byte, blobs []blob.Blob) Increment {
	slices.SortFunc(blobs, func(a, b blob.Blob) int { return a.Compare(b.ID) })
	return Increment{Kind: history.Delta, File: journal.Name(behind), Start: start, End: start + int64(len(raw)),
		codec: codec.None{}, raw: raw, blobs: blobs}
}

// After returns the first transaction that a journal has behind a boundary of Data.fs, 0 when there is none.
func (i Increment) After(at history.Boundary) filestorage.TID {
	if at.Position > i.Start {
		_, i, _ = i.cut(at)
	}
	var h filestorage.TxnHeader
	if len(i.raw) >= filestorage.TxnHeaderSize {
		h.Decode(i.raw)
	}
	return h.TID
}

// JournalBytes returns the transactions of an increment that is a journal, nil for a stored one. The caller must not
// change them.
func (i Increment) JournalBytes() []byte { return i.raw }

// JournalFile returns the transactions of an increment that is a journal as a part of a Data.fs with that name. before
// are the bytes of Data.fs that end at the increment's start: end hashes cover them.
func (i Increment) JournalFile(name string, before []byte) *filestorage.File {
	return filestorage.NewPart(part{i.Start - int64(len(before)), slices.Concat(before, i.raw)}, name, i.Start)
}

// LastJournalTID returns the last transaction that a journal has, 0 when there is none.
func (i Increment) LastJournalTID() filestorage.TID {
	t, _, _ := filestorage.NewPart(part{i.Start, i.raw}, i.File, i.Start).LastBefore(i.End) // it was verified
	return t.TID
}

// LastInJournal returns the last transaction in the journal behind an entry, 0 when there is none. It refuses a
// journal of a later format, which may have any. It works with writer.key, too.
func LastInJournal(ctx context.Context, src backend.Source, behind history.Name) (last filestorage.TID, err error) {
	end, err := readJournalEnd(ctx, src, behind)
	return end.last, err
}

// readable is what can be read of a journal.
type readable struct {
	journal.Header
	frames []journal.Frame
	end    int64 // position of Data.fs up to which they reach
	// damage is why there may be more. A frame at the end that is being written, or was when its host died, is none.
	damage  error
	hasRest bool // bytes follow the frames
}

// readFrames reads the journal behind an entry as far as it is good. It is empty when there is none. A short or
// wrong read looks like a frame that is being written, so bytes that make no frame are read again.
func readFrames(ctx context.Context, src backend.Source, behind history.Name) (readable, error) {
	first, err := readFramesOnce(ctx, src, behind)
	if err != nil || !first.hasRest {
		return first, err
	}
	second, err := readFramesOnce(ctx, src, behind)
	if second.end < first.end {
		return first, err
	}
	return second, err
}

func readFramesOnce(ctx context.Context, src backend.Source, behind history.Name) (j readable, err error) {
	b, err := backend.ReadSmall(ctx, src, journal.Name(behind), maxJournal)
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if hasSegments(src) && isUndecodable(err) { // b has the segments before
		j.damage = err
	} else if err != nil {
		return j, err
	}
	var dec journal.Decoder
	for {
		f, n, err := dec.Next(b)
		if j.Header = dec.Header; err != nil && !dec.Torn(b) {
			j.damage = err
		}
		if err != nil || n == 0 {
			j.hasRest = len(b) > 0
			return j, nil
		}
		b, j.end = b[n:], max(j.end, dec.Header.Boundary.Position)
		if f != nil {
			j.frames, j.end = append(j.frames, *f), f.End
		}
	}
}

// Keeps reports whether a Data.fs has a transaction, or a pack may have removed it. A pack marks every transaction up
// to its time, and keeps every later one. Headers are read from the end back to that transaction, or to the last
// marked one. Then Data.fs.old may prove that the pack did not find the transaction.
func Keeps(ctx context.Context, data *filestorage.File, tid filestorage.TID) (has, packed bool, err error) {
	ext, err := data.LastCommit(ctx)
	if err != nil {
		return false, false, err
	}
	return KeepsBefore(ctx, data, ext.End, tid)
}

// KeepsBefore is Keeps for a Data.fs whose last commit boundary is known.
func KeepsBefore(ctx context.Context, data *filestorage.File, end int64, tid filestorage.TID) (has, packed bool,
	err error) {
	for t, err := range data.Backwards(end) {
		switch {
		case err != nil:
			return false, false, err
		case ctx.Err() != nil:
			return false, false, ctx.Err()
		case t.TID == tid:
			return true, false, nil
		case t.Status == filestorage.StatusPacked:
			return false, searchOld(ctx, data.Name()+".old", t.TID, tid) != missingInOld, nil
		case t.TID < tid:
			return false, false, nil
		}
	}
	return false, false, nil
}

// oldPresence is what Data.fs.old shows of a transaction.
type oldPresence int

const (
	unknownInOld oldPresence = iota
	presentInOld
	missingInOld // no pack has removed it
)

// searchOld looks for a transaction in the file that the pack has read which marked another one last. FileStorage
// keeps that file as Data.fs.old, until the next pack begins. A file there that does not have the marked transaction
// is of an earlier time, and proves nothing.
func searchOld(ctx context.Context, old string, marked, tid filestorage.TID) oldPresence {
	data, closer, err := filestorage.Open(old)
	if err != nil {
		return unknownInOld
	}
	defer closer.Close()
	if has, _, err := Keeps(ctx, data, marked); err != nil || !has {
		return unknownInOld
	}
	switch has, packed, err := Keeps(ctx, data, tid); {
	case err != nil || packed:
		return unknownInOld
	case has:
		return presentInOld
	}
	return missingInOld
}

// LastMarked returns the zero Transaction for a file that was never packed. It reads the headers after the result.
func LastMarked(ctx context.Context, f *filestorage.File) (none filestorage.Transaction, _ error) {
	ext, err := f.LastCommit(ctx)
	if err != nil || ext.End == filestorage.MagicSize {
		return none, err
	}
	if first, err := f.TransactionAt(filestorage.MagicSize); first.Status != filestorage.StatusPacked {
		return none, err
	}
	for t, err := range f.Backwards(ext.End) {
		if err != nil || t.Status == filestorage.StatusPacked {
			return t, err
		}
	}
	return none, nil
}

// readJournal returns where the journal behind an entry begins, and what it and those that continue it have. It is
// empty when there is none.
func readJournal(ctx context.Context, src backend.Source, behind history.Ref) (from history.Boundary, inc Increment,
	err error) {
	j, err := readFrames(ctx, src, behind.Name)
	if err != nil || j.Entry != behind {
		return from, inc, err
	}
	from = j.Boundary
	var raw []byte
	var blobs []blob.Blob
	for end := from.Position; err == nil && len(raw) < maxJournal; {
		var next history.Ref
		for _, f := range j.frames {
			if next = f.Next; f.Start > end {
				break
			}
			if f.End > end {
				raw, blobs, end = append(raw, f.Raw[end-f.Start:]...), append(blobs, f.Blobs...), f.End
			}
		}
		if next == (history.Ref{}) {
			break
		}
		if j, err = readFrames(ctx, src, next.Name); j.Entry != next {
			break
		}
	}
	return from, InJournal(behind.Name, from.Position, raw, blobs), err
}

// part has bytes of a Data.fs from a position on.
type part struct {
	from  int64
	bytes []byte
}

// Size implements filestorage.Reader.
func (p part) Size() (int64, error) { return p.from + int64(len(p.bytes)), nil }

// ReadAt implements io.ReaderAt.
func (p part) ReadAt(b []byte, pos int64) (int, error) {
	if pos < p.from {
		return 0, filestorage.ErrBeforePart
	}
	n := copy(b, p.bytes[min(pos-p.from, int64(len(p.bytes))):])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}
