package graph

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/unicode/norm"

	"zodbrepl/filestorage/pickle"
)

// The attributes in which a container keeps its children: that of Plone's folders and BTreeFolder2, those of
// PersistentMapping today and in old releases, and those of zope.container.
var (
	folderHolders  = []string{"_tree"}
	usualHolders   = []string{"_tree", "data", "_container", "_SampleContainer__data"}
	orderedHolders = append([]string{"_data"}, usualHolders...)
)

// holders returns the attributes in which an object may keep children.
func (x Value) holders() []string {
	if _, isFolder := x.Item("_objects"); isFolder { // its attribute "data" is a child of that name
		return folderHolders
	}
	if x.isOrderedContainer() {
		return orderedHolders
	}
	return usualHolders
}

// isOrderedContainer reports whether an object has the shape of the OrderedContainer of zope.container.
func (x Value) isOrderedContainer() bool {
	data, _ := x.Item("_data")
	_, refers := data.Strong()
	_, hasOrder := x.Item("_order")
	return refers && hasOrder
}

// collections returns the BTrees and dicts that have the children of a container, with its own attributes last.
func (w *Walk) collections(container Value) (all []Value, err error) {
	x, err := w.Follow(container)
	if err == nil {
		all, err = w.held(x, true)
	}
	all = append(all, x.dictsOfListed()...)
	return append(all, x), err
}

// held returns the BTrees and dicts in the holders of an object. With nested, a holder may be a PersistentMapping.
func (w *Walk) held(x Value, nested bool) (all []Value, err error) {
	for _, name := range x.holders() {
		holder, ok := x.Item(name)
		if !ok {
			continue
		}
		if holder, err = w.Follow(holder); err != nil {
			return nil, err
		}
		if items, children := holder.branch(); items != nil || children != nil || holder.in == x.in {
			all = append(all, holder)
		} else if nested {
			inner, err := w.held(holder, false)
			if err != nil {
				return nil, err
			}
			all = append(all, inner...)
		}
	}
	return all, nil
}

// child returns the child with one of the spellings of a name, and that spelling.
func (w *Walk) child(container Value, spellings []any) (child Value, key any, err error) {
	collections, err := w.collections(container)
	if err != nil {
		return child, nil, err
	}
	child, key, err = w.hashedMember(collections[len(collections)-1], spellings)
	if child.in != nil || err != nil {
		return child, key, err
	}
	for _, key := range spellings {
		for i, c := range collections {
			if i > 0 && i == len(collections)-1 && key == "data" {
				break // the holder of a mapping would be taken for a child of that name that was removed
			}
			err := w.Entries(c, key, func(k any, v Value) bool {
				if long, _ := k.(*pickle.Long); k == key || long.Is(key) {
					child = v
				}
				return child.in == nil
			})
			if child.in != nil || err != nil {
				return child, key, err
			}
		}
	}
	return child, nil, nil
}

// spellings returns the keys that a person may mean by a name, the name itself first: as a URL has it, in the other
// normal form of Unicode, as a Latin-1 str of Python 2, and as a number.
func spellings(name string) (keys []any) {
	add := func(key any) {
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	texts := []string{name}
	if unescaped, err := url.PathUnescape(name); err == nil {
		texts = append(texts, unescaped)
	}
	texts = append(texts, strings.ReplaceAll(name, "%2F", "/")) // nameOf leaves any other percent sign as it is
	for _, text := range texts {
		add(text)
		add(norm.NFC.String(text))
		add(norm.NFD.String(text))
		if latin1, err := charmap.ISO8859_1.NewEncoder().String(norm.NFC.String(text)); err == nil {
			add(latin1)
		}
	}
	if n, err := strconv.ParseInt(name, 10, 64); err == nil {
		add(n)
	}
	return keys
}

// nameOf returns a key as a part of a path. ok is false if it cannot be one.
func nameOf(key any) (name string, ok bool) {
	switch k := key.(type) {
	case int64:
		return strconv.FormatInt(k, 10), true
	case string:
		return strings.ReplaceAll(Text(k), "/", "%2F"), k != ""
	}
	return "", false
}

// children calls each with the persistent children of a container, and with their names.
func (w *Walk) children(container Value, each func(name string, child Value)) error {
	collections, err := w.collections(container)
	if err != nil {
		return err
	}
	held, attributes := collections[:len(collections)-1], collections[len(collections)-1]
	if attributes.isHashed() {
		return w.hashedMembers(attributes, each)
	}
	for _, c := range held {
		if err := w.named(c, each); err != nil {
			return err
		}
	}
	return w.named(attributes, func(name string, child Value) {
		if len(held) == 0 || !slices.Contains(orderedHolders, name) {
			each(name, child)
		}
	})
}

// named calls each with the entries of a collection that have a name and refer to an object.
func (w *Walk) named(collection Value, each func(string, Value)) error {
	return w.Entries(collection, nil, func(key any, v Value) bool {
		name, ok := nameOf(key)
		if r, refers := v.Reference(); ok && refers && r.IsStrong() {
			each(name, v)
		}
		return true
	})
}
