package inventory

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"zodbrepl/restore/browse"
)

// A folder takes its deletions along when it is moved or renamed. So a removalWalk remembers the folders that it has
// searched, and searches them in the earlier files too, wherever they were then, under their last paths.

// knownFolder is a folder below the object of the request, or that object.
type knownFolder struct {
	path  string
	round int // of the file that has that path
}

// maxFolders bounds the memory for the known folders.
const maxFolders = 200_000

// markFolders makes the containers of the survey eventful, so that a visit notes them.
func (w *removalWalk) markFolders() {
	for _, slot := range w.items.Order {
		w.isEventful[w.items.From[slot]] = true
	}
}

// notesFolders reports whether the present folders of this file are to be searched in an earlier one.
func (w *removalWalk) notesFolders() bool { return w.isFirst && w.mayGoOn }

// lastPath returns the path of a folder in the last file in which it was searched.
func (w *removalWalk) lastPath(folder sighting) string {
	known, ok := w.folders[folder.key]
	if ok && known.round < w.round {
		return known.path
	}
	return folder.Path
}

// noteFolder remembers a folder, unless it still exists outside the object of the request.
func (w *removalWalk) noteFolder(folder sighting) {
	known, ok := w.folders[folder.key]
	if !w.mayGoOn || ok && known.round < w.round || folder.isPresent && !w.isFirst {
		return
	}
	if !ok && len(w.folders) == maxFolders {
		w.Answer.AddProblem("", fmt.Errorf("only %d folders are followed through moves before the last pack, so "+
			"deletions in other moved folders may be missing or have an earlier path", maxFolders))
		return
	}
	w.folders[folder.key] = knownFolder{folder.Path, w.round}
}

// visitKnownFolders searches the folders of later files that this one has elsewhere.
func (w *removalWalk) visitKnownFolders(ctx context.Context) {
	byPath := func(a, b itemKey) int {
		return cmp.Or(cmp.Compare(w.folders[a].path, w.folders[b].path), cmp.Compare(a.oid, b.oid))
	}
	for _, key := range slices.SortedFunc(maps.Keys(w.folders), byPath) {
		folder := w.folders[key]
		if folder.round < w.round && w.isUnvisited(ctx, key) {
			w.visit(ctx, sighting{Item: browse.Item{Path: folder.path, OID: key.oid}, view: w.file.View}, false, 0)
		}
	}
}

// isUnvisited reports whether the file has a known item whose last state needs a visit.
func (w *removalWalk) isUnvisited(ctx context.Context, key itemKey) bool {
	mark, _ := w.visited.Get(key.oid)
	if mark/2 == w.file.End() || w.isQuiet(w.file.View, key.oid) {
		return false
	}

	x, err := w.file.Walk(ctx).Object(key.oid)
	if err != nil { // it is newer than the file, or the visit to its folder has reported it
		return false
	}
	own, _, isKnown := w.recognize(w.file.View, x, w.items != nil && !w.isSurveyed(key.oid))
	return isKnown && own == key
}
