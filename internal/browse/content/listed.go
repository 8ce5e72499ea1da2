package content

import (
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/zodb/pickle"
)

// ReadListed finds the files within the attributes that are no file themselves: in lists, in the rows of a data grid,
// in annotations. Their fields are ATTRIBUTE.1, ATTRIBUTE.2 and so on. It does not look into a tool, whose files are
// copies, such as the earlier versions of items.
func (it *Item) ReadListed() {
	if it.IsTool {
		return
	}
	defer func(ofFields error) { it.Unread = ofFields }(it.Unread)
	it.Unread = nil

	for _, a := range it.Attributes {
		isFile := func(f File) bool { return a.Name == f.Field || a.Name == annotation(archetypesField+f.Field) }
		if a.Name == annotations || slices.Contains(incidental, a.Name) || slices.Contains(bookkeeping, a.Name) ||
			slices.ContainsFunc(it.Files, isFile) {
			continue
		}
		for i, f := range it.filesIn(a) {
			f.Field = fmt.Sprintf("%s.%d", a.Name, i+1)
			it.Listed = append(it.Listed, f)
		}
		if it.Unread != nil {
			it.omit(a.Name, it.Unread)
			it.Unread = nil
		}
	}
}

// filesIn returns the files in the value of an attribute, and then those in its parts.
func (it *Item) filesIn(a Attribute) (files []File) {
	hasFile := map[filestorage.OID]bool{} // for each blob
	add := func(x graph.Value, isState bool) bool {
		f, ok := it.fileOf(x, isState)
		if ok && (!f.IsBlob() || !hasFile[f.Blob.OID]) {
			files, hasFile[f.Blob.OID] = append(files, f), true
		}
		return ok
	}
	search := func(x graph.Value) {
		new(pickle.Finder).Walk(x.V, func(v any) (looksInside bool) {
			_, isObject := v.(*pickle.Object)
			return !isObject || !add(x.Part(v), false)
		})
	}

	search(a.Value)
	for _, s := range a.shares {
		for _, oid := range s.OIDs {
			x, err := it.walk.Aside().Object(oid)
			if err != nil {
				it.omit(a.Name, err)
			} else if !add(x, true) {
				search(x)
			}
		}
	}
	return files
}
