// Package content reads an object as its users see it: its title, its attributes, and the files and texts that it has.
//
//	item, err := content.Read(view.Walk(ctx), oid, isZope)
//	for _, file := range item.Files { ... }
//
// It recognizes the types of Plone and Zope by the shape of their state, so also their subclasses, and runs no code.
package content

import (
	"cmp"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// Item is an object with its parts. The walk's last record is the newest of their records.
type Item struct {
	graph.Value
	Attributes []Attribute // sorted by name, but those of a BTree by key
	Files      []File      // its fields of the known types, the main one first
	Listed     []File      // those within other attributes; see ReadListed
	// Unread is the first error about an object that may be a field. The item may have more files then.
	Unread    error
	Omissions []Omission
	IsTool    bool // an object of Zope that has no file, and is no content of Plone

	isZope             bool
	walk               *graph.Walk
	parts              *graph.Parts
	spare              []File                              // scales and unset entries; see Field
	hasMoreAnnotations bool                                // it may have more than are attributes
	used               map[filestorage.OID]filestorage.TID // the last change of each object of a file
	lastOfFiles        filestorage.Record                  // the newest of those
	annotated          filestorage.Record                  // the newest that lists annotations
}

// Attribute is also an entry of a mapping or a BTree, or an annotation.
type Attribute struct {
	Name string
	graph.Value
	isMember bool
	shares   []*graph.Share
}

// MaxEntries is how many entries of a BTree become attributes.
const MaxEntries = 1000

// Read reads an object with its parts.
func Read(w *graph.Walk, oid filestorage.OID, isZope bool, depth Depth) (*Item, error) {
	x, err := w.Object(oid)
	if err != nil {
		return nil, err
	}
	it := &Item{Value: x, isZope: isZope, walk: w, used: map[filestorage.OID]filestorage.TID{}}
	mapping, isMapping := x.Mapping()
	listed := x.Listed()
	it.Attributes = make([]Attribute, 0, (len(x.Items())+len(mapping.Items()))/2)
	for pair := range slices.Chunk(x.Items(), 2) {
		if name := nameOf(x.Part(pair[0])); !isMapping || pair[1] != mapping.V {
			a := Attribute{Name: name, Value: x.Part(pair[1]), isMember: listed[name]}
			it.Attributes = append(it.Attributes, a)
		}
	}
	for pair := range slices.Chunk(mapping.Items(), 2) {
		it.Attributes = append(it.Attributes, entry(x.Part(pair[0]), x.Part(pair[1])))
	}
	if o, _ := x.V.(*pickle.Object); x.Items() == nil && x.V != nil && !x.IsBTree() &&
		(o == nil || o.Class != "dict") {
		it.Attributes = []Attribute{{Name: "(state)", Value: x}}
	}
	if depth != Direct {
		it.addAnnotations()
	}
	slices.SortStableFunc(it.Attributes, func(a, b Attribute) int { return cmp.Compare(a.Name, b.Name) })

	it.readFiles()
	it.readParts(depth)
	it.IsTool = isZope && !it.IsContent()
	return it, nil
}

func entry(key, value graph.Value) Attribute {
	_, refers := value.Reference()
	return Attribute{Name: nameOf(key), Value: value, isMember: refers}
}

func nameOf(key graph.Value) string {
	if name, ok := key.V.(string); ok {
		return graph.Text(name)
	}
	return Format(key, nil)
}

// isOwn reports whether an attribute may be a field.
func (a Attribute) isOwn() bool { return !a.isMember && !strings.HasPrefix(a.Name, "__") }

// use makes an object of a file count for the last change of the item, whatever the depth.
func (it *Item) use(oid filestorage.OID) {
	r, err := it.walk.Header(oid)
	it.used[oid], it.Unread = r.TID, cmp.Or(it.Unread, err)
	if r.Pos > it.lastOfFiles.Pos {
		it.lastOfFiles = r
	}
}

// ReadEntries adds the first entries of a BTree to the attributes, and reports whether it has more.
func (it *Item) ReadEntries() (hasMore bool) {
	if it.IsBTree() {
		err := it.walk.Entries(it.Value, nil, func(key any, v graph.Value) bool {
			if hasMore = len(it.Attributes) == MaxEntries; !hasMore {
				it.Attributes = append(it.Attributes, Attribute{Name: nameOf(v.Part(key)), Value: v, isMember: true})
			}
			return !hasMore
		})
		it.Unread = cmp.Or(it.Unread, err)
	}
	return hasMore
}

func (it *Item) text(keys ...string) string {
	mapping, _ := it.Mapping()
	return cmp.Or(it.Text(keys...), mapping.Text(keys...))
}

// Title returns "" if there is none.
func (it *Item) Title() string { return it.text("title", "_title") }

// Type returns Plone's name of the type, or else that of the class without its module.
func (it *Item) Type() string {
	return cmp.Or(it.text("portal_type"), it.Class()[strings.LastIndex(it.Class(), ".")+1:])
}

// IsCatalog reports whether the item is a ZCatalog, which only indexes other items.
func (it *Item) IsCatalog() bool {
	_, ok := it.Item("_catalog")
	return ok && it.IsFolder() && !it.IsContent()
}

// IsContent reports whether the item has a file or a text, or is of one of Plone's content types.
func (it *Item) IsContent() bool {
	return it.Files != nil || it.isOfPlone()
}

func (it *Item) isOfPlone() bool { return it.text("portal_type", "_plone.uuid") != "" }
