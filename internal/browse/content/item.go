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
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/zodb/pickle"
)

// Item is an object with the small objects in which it keeps its attributes. The walk's last record is its last
// change.
type Item struct {
	graph.Value
	Attributes []Attribute // sorted by name, but those of a BTree by key
	Files      []File      // of the known types, the main one first
	// Unread is the first error about a part. The item may have more files then, and a later change.
	Unread error

	walk  *graph.Walk
	parts map[filestorage.OID]filestorage.TID // the last change of each
}

// Attribute is also an entry of a mapping or a BTree.
type Attribute struct {
	Name string
	graph.Value
	isMember bool
}

// Limits of an item.
const (
	MaxEntries = 1000 // that ReadEntries reads
	maxParts   = 1000
)

// Read reads an object, and those to which its attributes refer, but for its members.
func Read(w *graph.Walk, oid filestorage.OID, isZope bool) (*Item, error) {
	x, err := w.Object(oid)
	if err != nil {
		return nil, err
	}
	it := &Item{Value: x, walk: w, parts: map[filestorage.OID]filestorage.TID{}}
	mapping, isMapping := x.Mapping()
	listed := x.Listed()
	it.Attributes = make([]Attribute, 0, (len(x.Items())+len(mapping.Items()))/2)
	for pair := range slices.Chunk(x.Items(), 2) {
		if name := nameOf(x.Part(pair[0])); !isMapping || pair[1] != mapping.V {
			it.Attributes = append(it.Attributes, Attribute{name, x.Part(pair[1]), listed[name]})
		}
	}
	for pair := range slices.Chunk(mapping.Items(), 2) {
		_, refers := x.Part(pair[1]).Reference()
		it.Attributes = append(it.Attributes, Attribute{nameOf(x.Part(pair[0])), x.Part(pair[1]), refers})
	}
	if o, _ := x.V.(*pickle.Object); x.Items() == nil && x.V != nil && !x.IsBTree() &&
		(o == nil || o.Class != "dict") {
		it.Attributes = []Attribute{{Name: "(state)", Value: x}}
	}
	slices.SortStableFunc(it.Attributes, func(a, b Attribute) int { return cmp.Compare(a.Name, b.Name) })
	it.readFiles()
	it.readParts(isZope)
	return it, nil
}

func nameOf(key graph.Value) string {
	if name, ok := key.V.(string); ok {
		return graph.Text(name)
	}
	return Format(key, nil)
}

// isOwn reports whether an attribute may lead to parts. Others lead to containers, and to annotations such as image
// scales, which any visitor may write.
func (a Attribute) isOwn() bool { return !a.isMember && !strings.HasPrefix(a.Name, "__") }

func (it *Item) readParts(isZope bool) {
	var finder pickle.Finder
	for _, a := range it.Attributes {
		_, refers := a.Reference()
		if !a.isOwn() || refers && !isZope && !strings.HasPrefix(a.Name, "_") && a.Name != "data" { // a member
			continue
		}
		for _, id := range finder.IDs(a.V) {
			if oid, ok := a.Part(id).Strong(); ok && it.parts[oid] == 0 && len(it.parts) < maxParts {
				it.use(oid)
			}
		}
	}
}

// use makes an object count for the last change of the item.
func (it *Item) use(oid filestorage.OID) {
	r, err := it.walk.Header(oid)
	it.parts[oid], it.Unread = r.TID, cmp.Or(it.Unread, err)
}

// ReadEntries adds the first entries of a BTree to the attributes, and reports whether it has more.
func (it *Item) ReadEntries() (hasMore bool) {
	if it.IsBTree() {
		err := it.walk.Entries(it.Value, nil, func(key any, v graph.Value) bool {
			if hasMore = len(it.Attributes) == MaxEntries; !hasMore {
				it.Attributes = append(it.Attributes, Attribute{nameOf(v.Part(key)), v, true})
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

// Digests returns a number for each attribute, which differs in a revision that has changed it or its parts.
func (it *Item) Digests() map[string]uint64 {
	digests := map[string]uint64{}
	d := graph.Digester{Refer: func(r graph.Reference) uint64 { return uint64(it.parts[r.OID]) }}
	for _, a := range it.Attributes {
		digests[a.Name] += d.Digest(a.Value)
	}
	for _, f := range it.Files {
		digests[f.Field] += uint64(f.Blob.TID)
	}
	return digests
}

// bookkeeping are the attributes that change when a folder gains a member, or when somebody opens an edit form.
var bookkeeping = []string{"_objects", "_tree", "_count", "_mt_index", "modification_date", "_dav_writelocks",
	"__annotations__"}

// EditedDigests is Digests without the members of a container, and without bookkeeping.
func (it *Item) EditedDigests() map[string]uint64 {
	digests := it.Digests()
	for _, a := range it.Attributes {
		if _, refers := a.Reference(); refers && a.isMember || slices.Contains(bookkeeping, a.Name) {
			delete(digests, a.Name)
		}
	}
	return digests
}

// IsCatalog reports whether the item is a ZCatalog, which only indexes other items.
func (it *Item) IsCatalog() bool {
	_, ok := it.Item("_catalog")
	return ok && it.IsFolder() && !it.IsContent()
}

// IsContent reports whether the item has a file or a text, or is of one of Plone's content types.
func (it *Item) IsContent() bool {
	return it.Files != nil || it.text("portal_type", "_plone.uuid") != ""
}
