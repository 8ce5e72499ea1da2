package content

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// Depth is how many parts Read follows from each reference of an item. graph.Parts defines a part.
type Depth int

// The depths.
const (
	Direct   Depth = 0 // only the objects to which the item itself refers, and its files
	Brief    Depth = 1000
	Thorough Depth = 10_000
)

// Omission is an attribute of which not all parts were read.
type Omission struct {
	Attribute string
	Err       error // nil: they are too many, or may be those of another item
}

// IsDamage reports whether a field has a part that cannot be read. A dangling reference in a catalog or an annotation
// is usual in an old site, and spoils nothing.
func (o Omission) IsDamage() bool { return o.Err != nil && !strings.HasPrefix(o.Attribute, "_") }

const annotations = "__annotations__"

func annotation(key string) string { return annotations + "[" + key + "]" }

var locksAndComments = []string{"_dav_writelocks", annotation("plone.locking"),
	annotation("plone.app.discussion:conversation")}

// isIncidental reports whether people write an attribute without editing: when they open a form, view an image, or
// comment.
func isIncidental(name string) bool {
	return slices.Contains(locksAndComments, name) || holdsScales(name)
}

// maxAnnotations is how many annotations become attributes. The others are parts of their holder.
const maxAnnotations = 100

// addAnnotations makes each annotation an attribute.
func (it *Item) addAnnotations() {
	held, _ := it.Item(annotations)
	if _, refers := held.Strong(); !refers && held.Items() == nil {
		return
	}
	w := it.walk.Aside()
	all, err := w.Follow(held)
	if mapping, ok := all.Mapping(); ok {
		all = mapping
	}
	if err == nil {
		count := 0
		err = w.Entries(all, nil, func(key any, v graph.Value) bool {
			it.Attributes = append(it.Attributes, Attribute{Name: annotation(nameOf(v.Part(key))), Value: v})
			count++
			it.hasMoreAnnotations = count == maxAnnotations
			return count < maxAnnotations
		})
	}
	if err == nil { // else readParts notes it
		it.annotated = w.LastRecord()
	}
}

// readParts finds the parts of each attribute. The holder of the annotations comes last, so that it has only the parts
// that no annotation has.
func (it *Item) readParts(depth Depth) {
	it.parts = it.walk.Parts(it.Value, it.isZope, int(depth))
	var finder pickle.Finder
	for i, a := range it.Attributes {
		if a.Name != annotations && a.Name != "__parent__" {
			it.addShares(&it.Attributes[i], &finder)
		}
	}
	for i, a := range it.Attributes {
		if a.Name == annotations {
			it.addShares(&it.Attributes[i], &finder)
		}
	}
}

// addShares finds the parts of an attribute.
func (it *Item) addShares(a *Attribute, finder *pickle.Finder) {
	for _, id := range finder.IDs(a.V) {
		if oid, ok := a.Part(id).Strong(); ok {
			it.addShare(a, oid)
		}
	}
}

func (it *Item) addShare(a *Attribute, oid filestorage.OID) {
	if a.Name == graph.Utilities { // a change in them is one of another item
		a.shares = append(a.shares, it.parts.First(oid))
		return
	}
	s := it.parts.Of(oid)
	a.shares = append(a.shares, s)

	if s.IsFirstUnread && a.isOwn() {
		it.Unread = cmp.Or(it.Unread, s.Unread)
	} else if s.Unread != nil || s.IsCut {
		it.omit(a.Name, s.Unread)
	}
}

func (it *Item) omit(attribute string, err error) {
	i := slices.IndexFunc(it.Omissions, func(o Omission) bool { return o.Attribute == attribute })
	if i < 0 {
		it.Omissions = append(it.Omissions, Omission{attribute, err})
	} else {
		it.Omissions[i].Err = cmp.Or(it.Omissions[i].Err, err)
	}
}

func (o Omission) String() string {
	if o.Err != nil {
		return fmt.Sprintf("a part of %s is left out: %v", o.Attribute, o.Err)
	}
	return fmt.Sprintf("some parts of %s are left out: they are too many, or may belong to other items", o.Attribute)
}

// LastRecords returns the newest record that only an edit writes, and those that a visitor may have written too: the
// item's own, and that of its annotations. The position of a record is 0 if there is none.
func (it *Item) LastRecords() (edited filestorage.Record, shared []filestorage.Record) {
	if !slices.ContainsFunc(it.Attributes, func(a Attribute) bool { return isIncidental(a.Name) }) {
		return it.walk.LastRecord(), nil
	}

	edited = it.lastOfFiles
	for _, a := range it.Attributes {
		for _, s := range a.shares {
			if s.Newest.Pos > edited.Pos && a.Name != annotations && !isIncidental(a.Name) {
				edited = s.Newest
			}
		}
	}
	return edited, []filestorage.Record{it.Record(), it.annotated}
}

// Modified returns the time of the last edit as Plone states it. ok is false if the item has none.
func (it *Item) Modified() (_ time.Time, ok bool) {
	date, _ := it.Item("modification_date")
	if v, ok := date.V.(*pickle.Object); ok {
		return instantOf(v)
	}
	return time.Time{}, false
}

// Digests returns a number for each attribute, which differs in a revision that has changed it or its parts.
func (it *Item) Digests() map[string]uint64 {
	digests := map[string]uint64{}
	d := graph.Digester{Refer: func(r graph.Reference) uint64 { return it.parts.Sum(r.OID) + uint64(it.used[r.OID]) }}
	for _, a := range it.Attributes {
		digests[a.Name] += d.Digest(a.Value)
	}
	for _, f := range it.Files {
		digests[f.Field] += uint64(f.Blob.TID)
	}
	return digests
}

// IsVisit reports whether a revision that has changed some attributes was no edit.
func IsVisit(changed []string) bool {
	isEdited := func(name string) bool { return name != annotations && !isIncidental(name) }
	return len(changed) > 0 && !slices.ContainsFunc(changed, isEdited)
}

// DigestsWithoutVisits is Digests without what people write who do not edit the item.
func (it *Item) DigestsWithoutVisits() map[string]uint64 {
	digests := it.Digests()
	delete(digests, annotations)
	maps.DeleteFunc(digests, func(name string, _ uint64) bool { return isIncidental(name) })
	return digests
}

// LinkedItems returns the attributes that refer to items of their own. Only a database without Zope has such.
func (it *Item) LinkedItems() (names []string) {
	if it.isZope {
		return nil
	}
	for _, a := range it.Attributes {
		isFile := slices.ContainsFunc(it.Files, func(f File) bool { return f.Field == a.Name })
		_, refers := a.Strong()
		if refers && !a.isMember && !isFile && !strings.HasPrefix(a.Name, "_") && a.Name != "data" {
			names = append(names, a.Name)
		}
	}
	return names
}
