package content

import (
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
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
		if !it.mayListFiles(a) {
			continue
		}
		for i, f := range it.filesIn(a) {
			f.Field = fmt.Sprintf("%s.%d", a.Name, i+1)
			if f.isScale || f.IsUnset(f.Size) || holdsScales(a.Name) {
				it.spare = append(it.spare, f)
			} else {
				it.Listed = append(it.Listed, f)
			}
		}
		if it.Unread != nil {
			it.omit(a.Name, it.Unread)
			it.Unread = nil
		}
	}
}

// mayListFiles reports whether ReadListed looks into an attribute.
func (it *Item) mayListFiles(a Attribute) bool {
	if a.Name == annotations {
		return it.hasMoreAnnotations
	}
	if a.Name == ploneScales || slices.Contains(locksAndComments, a.Name) || slices.Contains(bookkeeping, a.Name) {
		return false
	}
	isFile := func(f File) bool { return a.Name == f.Field || a.Name == annotation(archetypesField+f.Field) }
	return !slices.ContainsFunc(it.Files, isFile) && !slices.ContainsFunc(it.spare, isFile)
}

// filesIn returns the files in the value of an attribute, and then those in its parts.
func (it *Item) filesIn(a Attribute) (files []File) {
	hasFile := map[filestorage.OID]bool{} // for each blob
	var scales scaleSet
	add := func(x graph.Value, isState bool) bool {
		scales.note(x)
		f, ok := it.fileOf(x, isState)
		f.isScale = scales.has(x, isState)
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
			_, isOfField := it.used[oid]
			if isOfField && a.Name == annotations { // Archetypes keeps fields there
				continue
			}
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
