package content

import (
	"slices"
	"strings"

	"zodbrepl/internal/zodb/pickle"
)

// unedited begin the keys of the annotations that are no edit of their item, besides the incidental ones: the order of
// a folder, portlets, and content rules, whose list Plone adds when it first reads it.
var unedited = []string{"plone.folder.ordered.", "plone.portlets.", "plone.contentrules."}

// ReadEditedAnnotations adds to the attributes of content that was read at the depth Direct the annotations that
// people edit, such as tiles and the fields of add-ons. Each has the objects to which it refers as its parts.
func (it *Item) ReadEditedAnnotations() {
	if it.IsTool {
		return
	}

	known := len(it.Attributes)
	it.addAnnotations()
	added := slices.DeleteFunc(it.Attributes[known:], it.isUnedited)
	it.Attributes = it.Attributes[:known+len(added)]
	if it.annotated.Pos != 0 {
		_, _ = it.walk.Header(it.annotated.OID) // makes it count for the last record; it has just been read
	}

	var finder pickle.Finder
	for i, a := range added {
		for _, id := range finder.IDs(a.V) {
			oid, isStrong := a.Part(id).Strong()
			if isStrong {
				it.addShare(&added[i], oid)
			}
		}
	}
}

// isUnedited reports whether an annotation is no edit, or has a blob, which counts among the files.
func (it *Item) isUnedited(a Attribute) bool {
	begins := func(key string) bool { return strings.HasPrefix(a.Name, annotations+"["+key) }
	isCopyOrBlob := func(f File) bool {
		return a.Name == annotation(archetypesField+f.Field) && (f.isScale || f.IsBlob())
	}
	return isIncidental(a.Name) || slices.ContainsFunc(unedited, begins) ||
		slices.ContainsFunc(it.Files, isCopyOrBlob) || slices.ContainsFunc(it.spare, isCopyOrBlob)
}
