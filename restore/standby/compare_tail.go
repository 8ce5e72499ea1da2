package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
)

// Whose are the transactions behind the applied position, after a run has died while it appended?

// errUnproven is the answer when the source does not tell. They must not be cut off without a copy.
var errUnproven = errors.New("the transactions after the applied position cannot be compared with the source")

// foreignTail refuses when the bytes behind the position are not those of a run that died while it appended: a server
// has opened the file since and committed to it.
//
// Tids are compared first, not bytes: after a power failure a transaction may have its header and its end, and
// anything between. But a server whose clock is behind the last tid takes the next one, and so may the master have.
func (c comparison) foreignTail(ctx context.Context, size int64) error {
	at, next := c.state.Applied, c.state.Next
	ext, err := c.file.Committed(ctx, at.Position)
	if _, torn := errors.AsType[*filestorage.CorruptError](err); err != nil && !torn {
		return err
	}
	switch {
	case size > next.Position:
		return c.diverged(fmt.Sprintf("it has %d bytes, but the increment that was being applied ends at %d", size,
			next.Position))
	case ext.Last > next.LastTID:
		return c.committed(ext.Last)
	case ext.Transactions == 0:
		return nil
	case size == next.Position:
		if holds, err := next.Holds(c.file); holds || err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, cmp.Or(c.patience, 24*time.Hour))
	defer cancel()
	ours := slices.Sorted(slices.Values(c.tidsOfStep(limited)))
	if len(ours) == 0 {
		return cmp.Or(ctx.Err(), errUnproven)
	}
	before, ambiguous := at.LastTID, ext.End
	for t, err := range c.file.Transactions(at.Position) {
		if err != nil {
			break // torn
		}
		if _, isOurs := slices.BinarySearch(ours, t.TID); !isOurs {
			return c.committed(t.TID)
		}
		if t.TID == before+1 {
			ambiguous = min(ambiguous, t.Pos)
		}
		before = t.TID
	}
	if ambiguous == ext.End {
		return nil
	}
	err = c.compareBytes(limited, ambiguous, ext.End)
	return cmp.Or(ctx.Err(), err)
}

func (c comparison) committed(tid filestorage.TID) error {
	return c.diverged(fmt.Sprintf("it has transaction %s (%s) after position %d, which zodbrepl did not apply", tid,
		node.TimeText(tid), c.state.Applied.Position))
}

// tidsOfStep returns the tids that were being applied; none when they cannot be read.
func (c comparison) tidsOfStep(ctx context.Context) (tids []filestorage.TID) {
	if len(c.state.NextTIDs) > 0 {
		return c.state.NextTIDs
	}
	for _, inc := range c.deltasOfStep(ctx) {
		found, err := transactionsOf(ctx, c.src, inc, 0, math.MaxInt)
		if err != nil {
			return nil
		}
		tids = append(tids, found...)
	}
	return tids
}

// deltasOfStep returns the increments of the source behind the applied entry up to the one that was being applied,
// which is all that one step may have had; nil when they cannot be read.
func (c comparison) deltasOfStep(ctx context.Context) (deltas []repository.Increment) {
	if c.src == nil {
		return nil
	}
	log, from := repository.ReadLog(c.src), c.state.Applied.Entry
	for at := c.state.Next.Entry; at != from; {
		r, err := log.Read(ctx, at.Name)
		if err != nil || r.Ref() != at || r.Previous == nil || at.Name.Compare(from.Name) <= 0 {
			return nil
		}
		if r.Data != nil {
			deltas = append(deltas, incrementOf(r))
		}
		if at, err = log.Before(ctx, r.Entry); err != nil {
			return nil
		}
	}
	slices.Reverse(deltas)
	return deltas
}

// journalOfStep returns what has the bytes of a step that came from a journal, as far as it can be read: the deltas
// that have arrived since, and the journal behind them.
func (c comparison) journalOfStep(ctx context.Context) (found []repository.Increment) {
	if c.src == nil {
		return nil
	}
	log, head := repository.ReadLog(c.src), c.state.Applied.Entry
	for len(found) == 0 || found[len(found)-1].End < c.state.Next.Position {
		r, err := log.Read(ctx, head.Next())
		if err != nil || r.Kind == history.Full || r.Kind.Closes() || *r.Previous != head {
			break
		}
		if head = r.Ref(); r.Data != nil {
			found = append(found, incrementOf(r))
		}
	}
	if journal, err := journalAfter(ctx, log, c.src, head); err == nil {
		found = append(found, journal)
	}
	return found
}

// compareBytes refuses when Data.fs has other bytes than the source between two positions. Zeros are none: they are
// what a power failure leaves.
func (c comparison) compareBytes(ctx context.Context, from, to int64) error {
	find := c.deltasOfStep
	if len(c.state.NextTIDs) > 0 {
		find = c.journalOfStep
	}
	for _, inc := range find(ctx) {
		if inc.Start > from || inc.End <= from {
			continue
		}
		w := &unlessZero{own: c.file, at: inc.Start, from: from, to: to}
		if err := inc.Copy(ctx, c.src, w, 0); err != nil {
			return cmp.Or(w.err, errUnproven)
		}
		if w.differs {
			return c.diverged(fmt.Sprintf("it has transactions after position %d which zodbrepl did not apply: they "+
				"have the tids of those in %s, and other contents", from, inc.File))
		}
		if from = inc.End; from >= to {
			return nil
		}
	}
	return errUnproven
}

// unlessZero compares what is written to it with the bytes of own between two positions, but not with its zeros.
type unlessZero struct {
	own      io.ReaderAt
	at       int64 // position of the next byte that is written
	from, to int64
	differs  bool
	err      error // of reading own
}

func (u *unlessZero) Write(p []byte) (int, error) {
	start, end := max(u.at, u.from), min(u.at+int64(len(p)), u.to)
	if start < end {
		own := make([]byte, end-start)
		if _, u.err = u.own.ReadAt(own, start); u.err != nil {
			return 0, u.err
		}
		for i, want := range p[start-u.at : end-u.at] {
			u.differs = u.differs || own[i] != want && own[i] != 0
		}
	}
	u.at += int64(len(p))
	return len(p), nil
}
