package graph

import (
	"bytes"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// FileNameAttribute has the name under which a file was uploaded.
const FileNameAttribute = "filename"

// maxSearchedParts is how many objects a FileNameFilter reads for one item.
const maxSearchedParts = 1000

// Reading an object takes most of the time of a FileNameFilter. These usual ones have no uploads, and are not read.
var (
	attributesWithoutFiles = []string{"__parent__", Utilities, "_mt_index", "_count", "workflow_history", "cmf_uid"}
	// toolsWithoutFiles are the beginnings of classes: actions, types, workflows and control panels.
	toolsWithoutFiles = []string{"Products.CMFCore.ActionInformation.", "Products.CMFCore.TypesTool.",
		"plone.dexterity.fti.", "Products.DCWorkflow.", "Products.CMFPlone.PloneControlPanel."}
)

// scalesClass has the scaled copies of an item's images.
const scalesClass = "plone.scale.storage.ScalesDict"

// FileNameFilter rules out the items that cannot have a file with a wanted name. It follows references as Parts does,
// but decodes only the objects that have a file name, and keeps nothing. So it can run for all items of a Map.
type FileNameFilter struct {
	IsZope   bool
	IsWanted func(name string) bool
}

// MayHave returns false if neither an item nor one of its parts has a wanted name. r and x are the item's record and
// state. Without isDeep, only the objects to which the item itself refers count as parts.
func (f FileNameFilter) MayHave(v View, r Record, x Value, isDeep bool) bool {
	if mentionsFileName(r) && f.isIn(x) {
		return true
	}
	isOfClass := func(beginning string) bool { return strings.HasPrefix(x.Class(), beginning) }
	if len(r.References) == 0 || slices.ContainsFunc(toolsWithoutFiles, isOfClass) {
		return false
	}

	seen := f.withoutFiles(x)
	var todo []filestorage.OID
	enqueue := func(oid filestorage.OID) {
		if !seen[oid] {
			seen[oid] = true
			todo = append(todo, oid)
		}
	}
	for _, to := range x.in.references {
		if to.IsStrong() {
			enqueue(to.OID)
		}
	}

	linked := f.linkedItems(x)
	for next := 0; next < len(todo); next++ {
		l, hasName, err := f.read(v, todo[next])
		if hasName || err != nil || next == maxSearchedParts {
			return true
		}
		if isDeep && !slices.Contains(linked, l.OID) && f.mayBePart(l, seen) {
			for _, oid := range l.others {
				enqueue(oid)
			}
		}
	}
	return false
}

// withoutFiles returns the objects that cannot lead to a file of an item, although it refers to them.
func (f FileNameFilter) withoutFiles(item Value) map[filestorage.OID]bool {
	skipped := map[filestorage.OID]bool{0: true, item.in.OID: true}
	members, holders := item.members(false)
	for _, m := range members {
		skipped[m.OID] = true
	}
	if item.IsFolder() {
		for _, oid := range holders {
			skipped[oid] = true
		}
	}

	for _, name := range attributesWithoutFiles {
		attribute, _ := item.Item(name)
		if oid, ok := attribute.Strong(); ok {
			skipped[oid] = true
		}
	}
	return skipped
}

// linkedItems returns the attributes of an item that are items themselves. Each may be a file, but is no part.
func (f FileNameFilter) linkedItems(item Value) (oids []filestorage.OID) {
	if f.IsZope {
		return nil
	}
	members, _ := item.members(true)
	for _, m := range members {
		oids = append(oids, m.OID)
	}
	return oids
}

// mayBePart returns false for an object that shows that it is another item's.
func (f FileNameFilter) mayBePart(l *leads, seen map[filestorage.OID]bool) bool {
	if l.hasParent {
		return seen[l.parent]
	}
	return !l.hasUID && (f.IsZope || l.isGeneric)
}

// read returns the objects to which a part leads, without the blob of a file.
func (f FileNameFilter) read(v View, oid filestorage.OID) (_ *leads, hasName bool, err error) {
	r, err := v.Load(oid)
	if err != nil {
		return nil, false, err
	}
	if !r.Exists {
		return nil, false, missing(oid)
	}

	end := &leads{Record: r.Record}
	if r.Class.String() == scalesClass {
		return end, false, nil
	}
	if mentionsFileName(r) {
		n, err := v.outline(r)
		if err != nil {
			return nil, false, err
		}
		hasName = f.isIn(n.whole())
		if _, hasBlob := n.whole().Item("_blob"); hasName || hasBlob && len(r.References) == 1 {
			return end, hasName, nil
		}
	}
	if len(r.References) == 0 {
		return end, false, nil
	}

	l, err := v.parseLeads(r, leadsKey{oid: oid})
	return l, false, err
}

func mentionsFileName(r Record) bool { return bytes.Contains(r.pickles, []byte(FileNameAttribute)) }

// isIn reports whether a state, or any value within it, has a wanted name.
func (f FileNameFilter) isIn(x Value) (isFound bool) {
	new(pickle.Finder).Walk(x.V, func(v any) (looksInside bool) {
		if _, isObject := v.(*pickle.Object); isObject && !isFound {
			name := x.Part(v).Text(FileNameAttribute)
			isFound = name != "" && f.IsWanted(name)
		}
		return !isFound
	})
	return isFound
}
