package period

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// add gives an item its row, unless it is known not to have changed. v has its last state.
func (s *workSearch) add(ctx context.Context, it *workItem, v graph.View) error {
	at := it.place
	if it.isGone {
		at = it.formerPlaces[0]
	}
	row := &ChangedItem{Item: browse.Item{Name: at.name, Path: at.path(), OID: it.oid}, item: it}

	if s.windows == 1 && !it.isGone {
		s.beginEdits(ctx, it, row)
	}
	// If it was written, an earlier window that finds it moved does not have its last state.
	isUnchanged := it.edits == nil || s.packedTo == 0 && it.edits.isNothing()
	if ctx.Err() != nil || isUnchanged && !it.isGone && !it.hasArrived {
		it.edits = nil
		return ctx.Err()
	}
	if it.isWanted() && s.rows == s.limit {
		it.edits = nil
		return s.tooMany()
	}

	isCatalog := s.describe(ctx, v, row)
	if ctx.Err() != nil || isCatalog && !it.isGone {
		it.edits = nil
		return ctx.Err()
	}
	// An earlier window has an item that was only moved in the same state, but at its former path.
	row.HadPath = s.windows > 1 && !it.isGone || v.Leads(ctx, graph.Typable(row.Path), it.oid)
	it.row = row
	s.count(it)
	return nil
}

func (s *workSearch) tooMany() error {
	return fault.New(nil, "only %d items are listed", s.limit).Remedy("give ls a PATH, or a later --since")
}

// describe completes a row with the item as a view has it.
func (s *workSearch) describe(ctx context.Context, v graph.View, row *ChangedItem) (isCatalog bool) {
	warnings := s.answer.Warnings
	c := s.answer.ReadItem(ctx, v, &row.Item, s.isZope, content.Brief)
	if c != nil {
		row.Files = itemFiles(row.Item, c)
		row.HasParent = browse.HasParent(c.Value)
		row.uid = c.Value.UID()
		row.isRestorable = browse.IsRestorable(v, c.Value)
	}
	s.answer.Warnings = warnings // those of a listing are about its own last edit
	row.DropPartialSize()

	for range v.Members(ctx, row.OID, s.isZope) {
		row.HasMembers = true
		break
	}
	last, _, err := v.Last()
	s.answer.AddProblem(row.Path, err)
	row.From, row.LastTID = s.origin, last.TID
	return c != nil && c.IsCatalog()
}

func itemFiles(item browse.Item, c *content.Item) (files []browse.ItemFile) {
	for i, f := range c.AllFiles() {
		files = append(files, browse.NewItemFile(item, f, i == 0 && c.HasMainFile()))
	}
	return files
}

// changedItems returns the rows of some items by what is known so far, in the order of a Work.
func (s *workSearch) changedItems(isChosen func(*workItem) bool) (rows []ChangedItem) {
	present := map[string]filestorage.OID{}
	for _, it := range s.all {
		if it.row != nil && !it.isGone && it.row.uid != "" {
			present[it.row.uid] = it.oid
		}
	}

	for _, it := range s.all {
		if it.row == nil || !it.isWanted() || !isChosen(it) {
			continue
		}
		row, isChanged := it.changedItem()
		if it.isGone {
			row.BackAs = present[row.uid]
		}
		if it.isGone && row.BackAs == 0 && row.isRestorable {
			row.ScriptName = browse.ScriptName(row.Path, row.OID, row.HadPath)
		}
		if isChanged && s.keepActionsOfUser(&row) {
			rows = append(rows, row)
		}
	}

	slices.SortStableFunc(rows, func(x, y ChangedItem) int {
		if x.IsTool == y.IsTool {
			return cmp.Compare(x.Path, y.Path)
		} else if x.IsTool {
			return 1
		}
		return -1
	})
	return rows
}

// changedItem returns the row of an item that has one. isChanged is false if the item is as it was.
func (it *workItem) changedItem() (row ChangedItem, isChanged bool) {
	row = *it.row
	if it.isGone {
		row.Kind = browse.Deleted
		row.setActions(actions{}.with(Action{Kind: browse.Deleted}, it.removals[0]))
		return row, true
	}

	var all actions
	row.Kind = browse.Changed
	if it.edits != nil {
		all = it.edits.complete(&row)
	}
	if it.hasArrived {
		all = it.withMoves(all)
	}
	if it.hasArrived && row.Kind != browse.Created {
		row.Kind = browse.Moved
		row.FormerPath = it.formerPath()
	}
	if row.Kind == browse.Changed && all == nil {
		return row, false
	}

	isExplained := all.has(row.Kind) || all != nil && row.Kind != browse.Created && row.Kind != browse.Moved
	if !isExplained {
		all = all.with(Action{Kind: row.Kind}, nil)
	}
	row.setActions(all)
	row.noteFormerPath()
	return row, true
}
