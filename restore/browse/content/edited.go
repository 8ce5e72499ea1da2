package content

import (
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// unedited begin the keys of the annotations that are no edit of their item, besides the incidental ones: the order of
// a folder, portlets, and content rules, whose list Plone adds when it first reads it.
var unedited = []string{"plone.folder.ordered.", "plone.portlets.", "plone.contentrules."}

// holdsMembers are the attributes that change when a folder gains a member.
var holdsMembers = []string{"_objects", "_tree", "_htree", "_tree_list", "_mt_index"}

// bookkeeping are the attributes that Zope and Plone write as a side effect: of any edit, of a new item, of a stored
// version, or of moving a folder above the item.
var bookkeeping = []string{"_count", "modification_date", "_uid_counter", "cmf_uid", "version_id", "location_id",
	"_old_path"}

// ReadEdited reads an item with what people edit in it. For content, that includes the annotations of tiles and
// add-ons, and the deep parts if graph.Value.HasDeepEdits. Omissions has only those about such parts.
func ReadEdited(w *graph.Walk, oid filestorage.OID, isZope bool) (*Item, error) {
	it, err := Read(w, oid, isZope, Direct)
	if err != nil {
		return nil, err
	}

	unread := len(it.Attributes) // the first attribute whose parts are yet to be read
	isDeep := it.HasDeepEdits(isZope)
	if isDeep {
		it.parts = w.Parts(it.Value, isZope, int(Brief))
		unread = 0
	}
	if !it.IsTool {
		it.addEditedAnnotations()
	}

	it.Omissions = nil
	var finder pickle.Finder
	for i := unread; i < len(it.Attributes); i++ {
		a := &it.Attributes[i]
		a.shares = nil
		if a.Name != "__parent__" && it.isEdited(*a) {
			it.addShares(a, &finder)
		}
	}
	if !isDeep {
		it.Omissions = nil
	}
	return it, nil
}

func (it *Item) addEditedAnnotations() {
	known := len(it.Attributes)
	it.addAnnotations()
	added := slices.DeleteFunc(it.Attributes[known:], it.isUnedited)
	it.Attributes = it.Attributes[:known+len(added)]
	if it.annotated.Pos != 0 {
		_, _ = it.walk.Header(it.annotated.OID) // makes it count for the last record; it has just been read
	}
}

// isEdited reports whether a change of an attribute is work on the item.
func (it *Item) isEdited(a Attribute) bool {
	_, refers := a.Reference()
	switch {
	case refers && a.isMember, a.Name == annotations, isIncidental(a.Name), slices.Contains(holdsMembers, a.Name):
		return false
	}
	return !it.isZope || !slices.Contains(bookkeeping, a.Name)
}

// EditedDigests is Digests of the attributes whose change is work on the item.
func (it *Item) EditedDigests() map[string]uint64 {
	digests := it.Digests()
	for _, a := range it.Attributes {
		if !it.isEdited(a) {
			delete(digests, a.Name)
		}
	}
	return digests
}

// HasPlainEntries reports whether an entry of a BTree that was read is a value, and no member.
func (it *Item) HasPlainEntries() bool { return slices.ContainsFunc(it.Attributes, it.isEdited) }

// isUnedited reports whether an annotation is no edit, or has a blob, which counts among the files.
func (it *Item) isUnedited(a Attribute) bool {
	begins := func(key string) bool { return strings.HasPrefix(a.Name, annotations+"["+key) }
	isCopyOrBlob := func(f File) bool {
		return a.Name == annotation(archetypesField+f.Field) && (f.isScale || f.IsBlob())
	}
	return isIncidental(a.Name) || slices.ContainsFunc(unedited, begins) ||
		slices.ContainsFunc(it.Files, isCopyOrBlob) || slices.ContainsFunc(it.spare, isCopyOrBlob)
}
