// Package statediff compares two states of an item, and describes each difference for people.
//
//	differences, omitted := statediff.Compare(earlier, later)
//
// A State refers to no file, so the two may come from chains that are never open at once. Values that differ in any
// way give a Difference, and what could not be compared gives one of kind Unknown. The size of the result is bounded.
package statediff

import (
	"hash/maphash"

	"zodbrepl/filestorage"
)

// State is an item at one revision.
type State struct {
	Attributes []Attribute
	// IsCut reports that the attributes are only the first entries of a BTree, in the order of their keys.
	IsCut bool
}

// Attribute is an attribute, an annotation or an entry of an item.
type Attribute struct {
	Name  string
	Value *Value
	// Digest differs after a transaction has written a part of the attribute, even with the same value. 0: not known.
	Digest uint64
	Size   int   // the memory of Value, in bytes
	Field  Field // zero: dump cannot write the attribute
}

// Field is the name of an attribute for dump, and the end of a suitable file name.
type Field struct{ Name, Extension string }

// Shape is the kind of a Value.
type Shape uint8

// The shapes.
const (
	Scalar    Shape = iota // Text is the value as Python shows it
	Reference              // to an object that is no part of the attribute; Text has its oid
	String                 // Text is the string in UTF-8
	List                   // also a tuple or a set
	Mapping                // also an instance with its attributes
	File                   // Text has its name, type and size
	Summary                // Text says what it is; its content is of no interest
	Unread                 // Err says why
)

// Value is a copy of a value and of the parts to which it refers. Seal completes it.
type Value struct {
	Shape     Shape
	isPartial bool   // it is or has an unread value
	Class     string // of a list, a mapping or a file
	Text      string
	Exact     string // tells values with one text apart: times within a second, files that are known to differ
	Entries   []Entry
	OID       filestorage.OID // of the object that it is or refers to; 0: none
	// Content differs for all values that differ in what the other fields omit, such as the bytes of a file.
	Content uint64
	Err     error
	sum     uint64
}

// Entry is a value within a list or a mapping.
type Entry struct {
	// Key is the name under which it is shown. In a list, "" stands for its index. In a mapping, "" marks the entry
	// that people take for the value itself, such as the HTML of a rich text.
	Key string
	// ID is the same for this entry in each revision. "" in a list: only its value identifies it.
	ID    string
	Value *Value
}

// NoString begins the ID of an entry whose key is no string. That of any other entry is its key.
const NoString = "\x00"

var seed = maphash.MakeSeed()

// Seal returns a value that can be compared. Its entries must be sealed.
func Seal(v Value) *Value {
	type own struct {
		shape       Shape
		class, text string
		content     uint64
	}
	type entry struct {
		index int
		id    string
		sum   uint64
	}

	v.sum = maphash.Comparable(seed, own{v.Shape, v.Class, v.Text, v.Content})
	v.isPartial = v.Shape == Unread
	for i, e := range v.Entries {
		if v.Shape != List {
			i = 0 // the order of a mapping means nothing
		}
		v.sum += maphash.Comparable(seed, entry{i, e.ID, e.Value.sum})
		v.isPartial = v.isPartial || e.Value.isPartial
	}
	return &v
}

// Get returns the value of an entry, nil if there is none. v may be nil.
func (v *Value) Get(id string) *Value {
	if v == nil {
		return nil
	}
	for _, e := range v.Entries {
		if e.ID == id {
			return e.Value
		}
	}
	return nil
}

// is reports whether a value exists and has a shape.
func (v *Value) is(shape Shape) bool { return v != nil && v.Shape == shape }

// text returns the string of an entry, "" if it has none.
func (v *Value) text(id string) string {
	if e := v.Get(id); e.is(String) {
		return e.Text
	}
	return ""
}

// firstError returns that of the first unread value within a partial one.
func (v *Value) firstError() error {
	for _, e := range v.Entries {
		if e.Value.isPartial {
			return e.Value.firstError()
		}
	}
	return v.Err
}
