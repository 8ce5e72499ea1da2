package content

import (
	"fmt"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/statediff"
)

// The limits of a State, in bytes of memory. A value takes valueSize, and a string its bytes too.
const (
	maxAttribute = 12 << 20 // twice what the registry of a new Plone takes
	maxState     = 14 << 20
	reserved     = 2 << 20 // besides maxState, and shared equally, so that large attributes do not displace small ones
	valueSize    = 200
	repeatedSize = 60 // of a value that equals an earlier one
)

// State returns a copy of the item that stays valid when its file is closed. digests are those of the item. The
// attributes that have the same digest in another revision are taken from that; other may be nil.
func (it *Item) State(digests map[string]uint64, other *statediff.State) *statediff.State {
	aside := *it // recognizing a file must not count for the last record or the digests of the item
	aside.walk = it.walk.Aside()
	aside.used = map[filestorage.OID]filestorage.TID{}

	r := stateReader{item: &aside, left: maxState, known: map[string]*statediff.Attribute{},
		isInShare: map[filestorage.OID]bool{}, ofFiles: it.used}
	r.remember(other)
	for _, a := range it.Attributes {
		addParts(r.isInShare, a)
	}

	class := statediff.Seal(statediff.Value{Text: it.Class()})
	r.state.Attributes = []statediff.Attribute{{Name: "(class)", Value: class}}
	own, isFile := r.addOwnFile()
	for _, a := range it.Attributes {
		if a.Name == annotations {
			r.addHolder(a, digests[a.Name])
		} else if !isFile || a.Name != own {
			r.add(a, digests[a.Name])
		}
	}
	return &r.state
}

type stateReader struct {
	item      *Item
	state     statediff.State
	left      int                                 // of maxState
	known     map[string]*statediff.Attribute     // of another revision; nil for a name that repeats
	isInShare map[filestorage.OID]bool            // the parts of all attributes, without the holders of members
	ofFiles   map[filestorage.OID]filestorage.TID // the objects of files; without Zope, they may be members too
}

func (r *stateReader) remember(other *statediff.State) {
	if other == nil {
		return
	}
	for i, a := range other.Attributes {
		_, repeats := r.known[a.Name]
		r.known[a.Name] = &other.Attributes[i]
		if repeats {
			r.known[a.Name] = nil
		}
	}
}

func addParts(parts map[filestorage.OID]bool, a Attribute) {
	for _, s := range a.shares {
		for _, oid := range s.OIDs {
			parts[oid] = true
		}
	}
}

// add adds an attribute. digest is 0 if it is not known.
func (r *stateReader) add(a Attribute, digest uint64) {
	copied := statediff.Attribute{Name: a.Name, Digest: digest}
	known := r.known[a.Name]
	delete(r.known, a.Name)

	switch summary := summaryOf(a.Name); {
	case digest != 0 && known != nil && known.Digest == digest:
		copied = *known
	case digest != 0 && summary != "":
		copied.Value = statediff.Seal(statediff.Value{Shape: statediff.Summary, Text: summary, Content: digest})
	default:
		copied.Value, copied.Size = r.copy(a, digest)
		copied.Field = r.fieldOf(a)
	}
	r.left -= copied.Size
	r.state.Attributes = append(r.state.Attributes, copied)
}

// summaryOf returns what an attribute has that Plone writes for itself, and "" for any other. Comments are incidental
// too, but people write them.
func summaryOf(name string) string {
	switch {
	case holdsScales(name):
		return "image scales"
	case isIncidental(name) && strings.Contains(name, "lock"):
		return "a lock"
	case name == "_mt_index", name == annotation("plone.folder.ordered.pos"): // _tree and the order show the change
		return "an index of the items"
	}
	return ""
}

// copy returns the value of an attribute, and its size.
func (r *stateReader) copy(a Attribute, digest uint64) (*statediff.Value, int) {
	limit := max(min(r.left, maxAttribute), reserved/len(r.item.Attributes))
	c := r.copier(a, limit)
	value := c.value(a.Value)
	if c.left >= 0 {
		return value, limit - c.left
	}

	err := fmt.Errorf("too large to compare: the limits are %d MiB of memory for an attribute (about %d values), "+
		"%d MiB for an item, and %d levels", maxAttribute>>20, maxAttribute/valueSize/10_000*10_000, maxState>>20,
		maxLevels)
	return statediff.Seal(statediff.Value{Shape: statediff.Unread, Text: "(too large)", Err: err, Content: digest}), 0
}

// copier follows the references to the parts that count for the digest of an attribute, and to no others.
func (r *stateReader) copier(a Attribute, limit int) *copier {
	parts := map[filestorage.OID]bool{}
	addParts(parts, a)
	self := r.item.Record().OID

	isPart := func(oid filestorage.OID) bool {
		isHolder := oid != self && r.item.parts.Has(oid) && !r.isInShare[oid]
		return parts[oid] || isHolder || r.ofFiles[oid] != 0
	}
	hasUnread := slices.ContainsFunc(a.shares, func(s *graph.Share) bool { return s.Unread != nil })
	return &copier{item: r.item, isPart: isPart, hasUnread: hasUnread, left: limit,
		leaves: map[leaf]*statediff.Value{}}
}

// fieldOf returns the field under which dump writes an attribute.
func (r *stateReader) fieldOf(a Attribute) statediff.Field {
	for _, f := range r.item.Files {
		if a.Name == f.Field || a.Name == annotation(archetypesField+f.Field) {
			return statediff.Field{Name: f.Field, Extension: f.Extension()}
		}
	}
	if _, isString := a.Size(); isString {
		return statediff.Field{Name: a.Name}
	}
	return statediff.Field{}
}

// addOwnFile adds the content of an item that is a file itself, such as a File of Zope, and returns its field.
func (r *stateReader) addOwnFile() (field string, ok bool) {
	f, ok := r.item.fileOf(r.item.Value, true)
	if !ok || f.isText() {
		return "", false
	}

	value := statediff.Seal(r.copier(Attribute{}, 0).file(f))
	r.state.Attributes = append(r.state.Attributes,
		statediff.Attribute{Name: f.Field, Value: value,
			Field: statediff.Field{Name: f.Field, Extension: f.Extension()}})
	return f.Field, true
}

// addHolder adds the annotations that are no attributes of the item, because it has too many. It adds their holder
// only if that cannot be read.
func (r *stateReader) addHolder(holder Attribute, digest uint64) {
	isAttribute := map[string]bool{}
	for _, a := range r.item.Attributes {
		isAttribute[a.Name] = true
	}

	all, err := r.item.walk.Follow(holder.Value)
	if mapping, ok := all.Mapping(); ok {
		all = mapping
	}

	var further []Attribute
	count := 0
	if err == nil {
		err = r.item.walk.Entries(all, nil, func(key any, v graph.Value) bool {
			count++
			if name := annotation(nameOf(v.Part(key))); !isAttribute[name] {
				further = append(further, Attribute{Name: name, Value: v, shares: holder.shares})
			}
			return count <= MaxEntries
		})
	}
	if count > MaxEntries {
		err = fmt.Errorf("too large to compare: the item has more than %d annotations", MaxEntries)
	}
	if oid, refers := holder.Strong(); refers && err == nil {
		_, err = r.item.walk.Header(oid)
	}

	if err != nil {
		r.state.Attributes = append(r.state.Attributes, statediff.Attribute{Name: annotations,
			Value: statediff.Seal(statediff.Value{Shape: statediff.Unread, Err: err, Content: digest})})
		return
	}
	for _, a := range further {
		r.add(a, 0)
	}
}
