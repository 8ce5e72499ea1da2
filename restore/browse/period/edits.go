package period

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"unique"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// edits compares the last state of an item with the oldest one that a search has read.
type edits struct {
	// kind is Created, Changed if the item existed when the period began, or else Unknown.
	kind      string
	revisions int // that were read for their users

	// packed is the transaction that has written the oldest state, if that is in the period. A pack has removed the
	// state before it, so an earlier window must continue. Only then are last and oldest set.
	packed *browse.Change
	last   []digest
	oldest uint64
}

// digest is an entry of itemState.digests in a third of its memory.
type digest struct {
	name unique.Handle[string]
	sum  uint64
}

// itemState is an item in one view.
type itemState struct {
	digests     map[string]uint64 // of what people edit; nil: the item does not exist, or cannot be read
	isMissing   bool
	own, newest filestorage.Record
	unread      error  // about a part
	unseen      string // what digests leaves out; "": nothing
}

var stateSeed = maphash.MakeSeed()

// sum returns a number that is the same for equal digests.
func (st itemState) sum() (sum uint64) {
	for name, digest := range st.digests {
		sum += maphash.Comparable(stateSeed, [2]uint64{maphash.String(stateSeed, name), digest})
	}
	return sum
}

// state reads the parts that count as work on an item. graph.Activity must cover each of them.
func (s *workSearch) state(ctx context.Context, v graph.View, it *workItem) itemState {
	w := v.Walk(ctx)
	c, err := content.ReadEdited(w, it.oid, s.isZope)
	if errors.Is(err, graph.ErrMissing) {
		return itemState{isMissing: true}
	}
	if s.fails(ctx, it, err) {
		return itemState{}
	}

	unseen := ""
	if c.ReadEntries() && c.HasPlainEntries() {
		unseen = fmt.Sprintf("only its first %d entries are compared", content.MaxEntries)
	} else if c.Omissions != nil {
		unseen = c.Omissions[0].String()
	}
	return itemState{digests: c.EditedDigests(), own: c.Record(), newest: w.LastRecord(), unread: c.Unread,
		unseen: unseen}
}

// maxUnseen is how many items get a note about changes that may not be seen. More would displace the other notes.
const maxUnseen = 5

func (s *workSearch) noteUnseen(it *workItem, why string) {
	s.unseen++
	if s.unseen <= maxUnseen {
		s.answer.Warn("%s may have changes that are not listed: %s", graph.Typable(it.path()), why)
	} else {
		s.answer.Warn("further items may have changes that are not listed; a PATH selects them")
	}
}

// beginEdits takes an item through the first window, if the period has written it.
func (s *workSearch) beginEdits(ctx context.Context, it *workItem, row *ChangedItem) {
	last := s.state(ctx, s.end, it)
	s.fails(ctx, it, last.unread)
	if last.unseen != "" && it.isWanted() && ctx.Err() == nil {
		s.noteUnseen(it, last.unseen)
	}
	if last.newest.TID <= s.Since {
		return
	}

	it.edits = &edits{}
	s.rewind(ctx, it, row, last.digests, last)
	if it.edits.packed == nil {
		return
	}

	it.edits.last = make([]digest, 0, len(last.digests))
	for name, sum := range last.digests {
		it.edits.last = append(it.edits.last, digest{unique.Make(name), sum})
	}
}

// resumeEdits takes an item through a further window, unless its state at the beginning of the period is known.
func (s *workSearch) resumeEdits(ctx context.Context, it *workItem) {
	e := it.edits
	if e == nil || e.packed == nil {
		return
	}

	newest := s.state(ctx, s.end, it)
	last := make(map[string]uint64, len(e.last))
	for _, d := range e.last {
		last[d.name.Value()] = d.sum
	}

	// An interrupted window must leave the item as the one before has left it.
	before, row := *e, *it.row
	if e.packed.TID > s.lastTID && newest.sum() != e.oldest { // only its last transaction in a gap is known
		it.row.credit(e.packed)
	}
	s.rewind(ctx, it, it.row, last, newest)
	if ctx.Err() != nil {
		*e, *it.row = before, row
	} else if e.packed == nil {
		e.last = nil
	}
}

// rewind compares the last digests of an item with its state at the beginning of the window, and credits the edits in
// the window. newest is its state at the end of the window.
func (s *workSearch) rewind(ctx context.Context, it *workItem, row *ChangedItem, last map[string]uint64,
	newest itemState) {
	e, oldest := it.edits, s.state(ctx, s.begin, it)
	e.packed, row.Changed = nil, nil
	switch {
	case oldest.isMissing:
		e.kind = browse.Created
	case oldest.digests == nil:
		e.kind = browse.Unknown
	case oldest.own.TID > s.Since:
		e.kind, row.Changed = browse.Unknown, browse.DifferentAttributes(oldest.digests, last)
	default:
		e.kind, row.Changed = browse.Changed, browse.DifferentAttributes(oldest.digests, last)
	}

	isPacked := oldest.newest.TID > s.Since
	if e.kind == browse.Changed && row.Changed == nil && !isPacked { // all edits were taken back
		row.LastChange, row.Users = nil, nil
		return
	}

	s.creditEdits(ctx, it, row, newest)
	if !isPacked {
		return
	}
	t, err := s.end.File().TransactionAt(int64(oldest.newest.TxnPos))
	if !s.fails(ctx, it, err) {
		e.packed, e.oldest = new(s.answer.ChangeOf(t)), oldest.sum()
	}
}

// creditEdits credits each transaction of the window that has changed what people edit in an item, the last one first.
func (s *workSearch) creditEdits(ctx context.Context, it *workItem, row *ChangedItem, later itemState) {
	for e := it.edits; e.revisions < maxEdits && later.newest.TID > s.Since; {
		t, err := s.end.File().TransactionAt(int64(later.newest.TxnPos))
		if s.fails(ctx, it, err) {
			return
		}
		v, isKept := s.end.Before(t)
		if !isKept {
			return
		}

		e.revisions++
		earlier := s.state(ctx, v, it)
		isLastChance := e.revisions == maxEdits && row.LastChange == nil
		if isLastChance || earlier.digests == nil ||
			browse.DifferentAttributes(earlier.digests, later.digests) != nil {
			row.credit(new(s.answer.ChangeOf(t)))
		}
		later = earlier
	}
}

// beginInGap ends the search for an item that was created in the gap after the window.
func (s *workSearch) beginInGap(it *workItem) {
	e := it.edits
	if e == nil || e.packed == nil {
		return
	}

	it.row.credit(e.packed)
	*e = edits{kind: browse.Unknown}
	if s.lastTID >= s.Since {
		e.kind, it.row.Changed = browse.Created, nil
	}
}

// isNothing reports whether an item is as it was when the period began.
func (e *edits) isNothing(row *ChangedItem) bool {
	return e.kind == browse.Changed && e.packed == nil && row.LastChange == nil
}

// complete gives a row its kind. A packed transaction counts as an edit if no window has shown the state before it.
func (e *edits) complete(row *ChangedItem) {
	row.Kind = e.kind
	row.credit(e.packed)
	if e.packed != nil && row.Changed == nil {
		row.Kind = browse.Unknown
	}
}
