package period

import (
	"context"
	"errors"
	"fmt"
	"maps"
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
	actions   actions

	// packed is the transaction that has written the oldest state, if that is in the period. A pack has removed the
	// state before it, so an earlier window must continue. Only then are last and oldest set.
	packed *browse.Change
	last   []digest
	oldest []digest
	// oldestStates are the review states that belong to oldest.
	oldestStates content.ReviewStates
}

// digest is an entry of itemState.digests in a third of its memory.
type digest struct {
	name unique.Handle[string]
	sum  uint64
}

func compact(digests map[string]uint64) []digest {
	if digests == nil {
		return nil
	}
	all := make([]digest, 0, len(digests))
	for name, sum := range digests {
		all = append(all, digest{unique.Make(name), sum})
	}
	return all
}

func expand(all []digest) map[string]uint64 {
	if all == nil {
		return nil
	}
	digests := make(map[string]uint64, len(all))
	for _, d := range all {
		digests[d.name.Value()] = d.sum
	}
	return digests
}

// itemState is an item in one view.
type itemState struct {
	digests     map[string]uint64 // of what people edit; nil: the item does not exist, or cannot be read
	isMissing   bool
	own, newest filestorage.Record
	unread      error  // about a part
	unseen      string // what digests leaves out; "": nothing

	reviewStates content.ReviewStates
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
		unseen: unseen, reviewStates: c.ReviewStates()}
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
	if it.edits.packed != nil {
		it.edits.last = compact(last.digests)
	}
}

// resumeEdits takes an item through a further window, unless its state at the beginning of the period is known.
func (s *workSearch) resumeEdits(ctx context.Context, it *workItem) {
	e := it.edits
	if e == nil || e.packed == nil {
		return
	}

	newest := s.state(ctx, s.end, it)

	// An interrupted window must leave the item as the one before has left it.
	before, row := *e, *it.row
	if e.packed.TID > s.lastTID { // only its last transaction in a gap is known
		afterGap := itemState{digests: expand(e.oldest), reviewStates: e.oldestStates}
		e.actions = e.actions.withEdit(e.packed, newest, afterGap, s.isZope)
	}
	s.rewind(ctx, it, it.row, expand(e.last), newest)
	if ctx.Err() != nil {
		*e, *it.row = before, row
	} else if e.packed == nil {
		e.last = nil
		e.oldest = nil
		e.oldestStates = nil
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
	isTakenBack := e.kind == browse.Changed && row.Changed == nil && !isPacked
	if isTakenBack && s.User == "" { // the edits of one account are listed even if others have undone them
		e.actions = nil
		return
	}

	s.creditEdits(ctx, it, newest)
	if !isPacked {
		return
	}
	t, err := s.end.File().TransactionAt(int64(oldest.newest.TxnPos))
	if !s.fails(ctx, it, err) {
		e.packed = new(s.answer.ChangeOf(t))
		e.oldest = compact(oldest.digests)
		e.oldestStates = oldest.reviewStates
	}
}

// creditEdits credits each transaction of the window that has changed what people edit in an item, the last one first.
func (s *workSearch) creditEdits(ctx context.Context, it *workItem, later itemState) {
	for e := it.edits; later.newest.TID > s.Since; {
		t, err := s.end.File().TransactionAt(int64(later.newest.TxnPos))
		if s.fails(ctx, it, err) {
			return
		}
		v, isKept := s.end.Before(t)
		if !isKept {
			return
		}
		if e.revisions == maxEdits && s.User == "" {
			e.actions = e.actions.with(Action{Kind: browse.Unknown}, nil)
			return
		}

		e.revisions++
		earlier := s.state(ctx, v, it)
		if earlier.digests == nil || !maps.Equal(earlier.digests, later.digests) {
			e.actions = e.actions.withEdit(new(s.answer.ChangeOf(t)), earlier, later, s.isZope)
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

	*e = edits{kind: browse.Unknown, actions: e.actions.with(Action{Kind: browse.Unknown}, e.packed)}
	if s.lastTID >= s.Since {
		e.kind, it.row.Changed = browse.Created, nil
	}
}

// isNothing reports whether an item is as it was when the period began.
func (e *edits) isNothing() bool {
	return e.kind == browse.Changed && e.packed == nil && e.actions == nil
}

// complete gives a row its kind, and returns its actions. If no window has shown the state before a packed
// transaction, it is not known what that transaction did.
func (e *edits) complete(row *ChangedItem) actions {
	row.Kind = e.kind
	if e.packed == nil {
		return e.actions
	}

	if row.Changed == nil {
		row.Kind = browse.Unknown
	}
	return e.actions.with(Action{Kind: browse.Unknown}, e.packed)
}
