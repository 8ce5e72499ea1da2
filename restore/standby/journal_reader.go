package standby

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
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

// journalReader keeps how far the journals of the source were read, and decodes their frames. It writes nothing.
type journalReader struct {
	data   string        // path of Data.fs
	src    backend.Place // nil: none
	logger *slog.Logger
	now    func() time.Time

	tail   tail      // the journal after the applied entry
	late   tail      // the journal of follower.applyLateJournal
	framed time.Time // when a journal last had new bytes
}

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

// decoded is the content of some frames of a journal.
type decoded struct {
	inc      repository.Increment // describes raw, and lists the blobs
	raw      []byte               // the transactions that Data.fs does not have yet
	hasBlobs bool
	next     history.Ref // the entry whose journal continues this one; zero: none
}

// decode consumes the whole frames that t has read, up to the position limit. It compares the bytes that file, a
// Data.fs in the state st, has already. It marks t if the next frame is doubtful or cannot be used.
func (j *journalReader) decode(t *tail, file *filestorage.File, st node.State, limit int64) (decoded, error) {
	from, end := st.Applied.Position, st.Applied.Position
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
			if h := t.dec.Header; h.Lineage != st.Lineage || h.Entry != t.of || h.Boundary.Position > from {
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
			if _, err := file.ReadAt(own, f.Start); err != nil {
				return decoded{}, err
			}
			if !bytes.Equal(own, f.Raw[:have]) {
				how := fmt.Sprintf("its transactions after position %d differ from those in %s", f.Start,
					journal.Name(t.of.Name))
				return decoded{}, node.Diverged(j.data, st, how)
			}
		}
		raw = append(raw, f.Raw[have:]...)
		blobs = append(blobs, f.Blobs...) // also of what is here: the blob directory may be new
		end = max(end, f.Start+int64(len(f.Raw)))
	}
	if t.doubt.IsZero() || len(b) < len(t.rest) {
		t.doubt = j.now()
	}
	t.rest = slices.Clone(b)
	switch doubtful := errors.Is(why, fault.Corrupt); {
	case doubtful && j.now().Sub(t.doubt) < doubtFor:
		t.at -= int64(len(b))
		t.rest = nil
	case doubtful && t.dec.Torn(b): // nobody lacks anything; follow reads it again, for a master may continue it
		t.bad = true
		t.doubt = time.Time{}
	case why != nil:
		j.leaveJournal(t, why)
		fallthrough
	default:
		t.doubt = time.Time{}
	}
	return decoded{inc: repository.InJournal(t.of.Name, from, raw, blobs), raw: raw, hasBlobs: len(blobs) > 0,
		next: next}, nil
}

// endsHere reports whether the log has no entry behind the one that is applied, nor behind the one of the journal.
func (j *journalReader) endsHere(ctx context.Context, log *history.Log) (bool, error) {
	for _, e := range slices.Compact([]history.Ref{j.tail.entry, j.tail.of}) {
		if _, err := log.Read(ctx, e.Next()); !errors.Is(err, fs.ErrNotExist) {
			return false, unreadable(ctx, err)
		}
	}
	return true, nil
}

// isRecoverable reports whether a recovery would use the journal. A promoted host may have had other transactions.
func (j *journalReader) isRecoverable(ctx context.Context, log *history.Log, applied history.Ref) (bool, error) {
	inc, err := journalAfter(ctx, log, j.src, applied)
	if err != nil && !errors.Is(err, fault.Diverged) {
		return false, err
	}
	if err != nil && ctx.Err() == nil {
		j.leaveJournal(&j.late, err)
	}
	return err == nil && !inc.Empty(), ctx.Err()
}

// leaveJournal leaves a journal alone that cannot be used.
func (j *journalReader) leaveJournal(t *tail, why error) {
	t.bad = true
	j.logger.Warn("a journal cannot be used: its transactions come with the next increment", "repository", j.src,
		"entry", t.of.Name, "err", why)
}

// lostInJournal returns an error when the source has more than this node, in a journal that nobody can use.
func (j *journalReader) lostInJournal(ctx context.Context, applied node.Applied) error {
	if j.src == nil || applied.Entry == (history.Ref{}) {
		return nil
	}
	why := j.tail.lost
	found, err := repository.JournalProblems(ctx, j.src, applied.Entry)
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
		Keeping("Data.fs is complete up to %s", node.TimeText(applied.LastTID)).
		Remedy("%s", fault.UnlessLater(why, fault.Text("if the master is running, wait for its next increment, which "+
			"contains these commits\nif the master is lost, restore the file from another copy of the repository")))
}

// journalAfter returns the commits that a recovery takes from journals after an entry.
func journalAfter(ctx context.Context, log *history.Log, src backend.Source, head history.Ref) (
	inc repository.Increment, _ error) {
	r, ok, err := log.NewestIncrement(ctx, head)
	if err == nil && ok {
		inc, err = repository.JournalAfter(ctx, log, src, head, incrementOf(r))
	}
	if err != nil {
		return repository.Increment{}, unreadable(ctx, err)
	}
	return inc, nil
}
