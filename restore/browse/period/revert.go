package period

import (
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// Reversal has the arguments with which restore_item.py reverts the items of a Listing.
type Reversal struct {
	// Paths are Plone sites, or lie within one. There are none if the state before the period is not known.
	Paths []string
	// FirstTID is the first transaction of the period.
	FirstTID filestorage.TID
}

// firstTID returns the first transaction of the window in which the period begins. It returns 0 if the window has
// no transaction after its beginning, or no state before it.
func (w window) firstTID() (filestorage.TID, error) {
	_, hasEarlier, err := w.begin.Last()
	if err != nil || !hasEarlier || w.begin.End() == w.end.End() {
		return 0, err
	}

	t, err := w.end.File().TransactionAt(w.begin.End())
	return t.TID, err
}

// pathsToRevert returns the sorted paths that cover the rows in Plone sites, and nothing outside the request.
func (s *workSearch) pathsToRevert(rows []ChangedItem) (paths []string) {
	isSeen := map[*workItem]bool{}
	for _, row := range rows {
		top := row.item.site()
		if top != nil && !top.isBelow {
			top = s.target
		}
		for top != nil && top.wentWithFolder { // it can only come back with that folder
			top = top.folder
		}
		if isSeen[top] {
			continue
		}

		isSeen[top] = true
		if site := top.site(); site != nil && (site.edits == nil || site.edits.kind != browse.Created) {
			paths = append(paths, graph.Typable(top.path()))
		}
	}

	slices.Sort(paths)
	return slices.Compact(paths)
}

// site returns the Plone site that an item is, or is in. It returns nil if there is none, or if the item is nil.
func (it *workItem) site() *workItem {
	for it != nil && !it.isSite {
		it = it.folder
	}
	return it
}
