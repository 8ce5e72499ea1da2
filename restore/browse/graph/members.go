package graph

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// An item is an object that a container lists under a name: its member. In Zope those are what a folder shows. The
// other objects are parts of an item, as are the BTrees in which a container keeps its members.

// Member is an entry of a container that refers to an object.
type Member struct {
	Name string // "": its key cannot be a part of a path
	Reference
	// IsValue: it is a plain dict or list that has references, and the oid is that of its record.
	IsValue bool
	key     any
}

// Mapping returns the dict of a persistent mapping.
func (x Value) Mapping() (_ Value, ok bool) {
	for _, name := range usualHolders {
		held, _ := x.Item(name)
		if o, ok := held.V.(*pickle.Object); ok && (o.Class == "dict" || o.Items != nil) {
			return held, true
		}
	}
	return Value{}, false
}

// IsBTree reports whether the state of an object is that of a BTree or a bucket.
func (x Value) IsBTree() bool {
	items, children := x.branch()
	isEmpty := x.Items() == nil && strings.HasSuffix(x.in.class, "BTree")
	return !x.in.isSet() && (items != nil || children != nil || isEmpty)
}

// IsFolder reports whether an object is a folder of Zope. One that has never had a member has only its class.
func (x Value) IsFolder() bool {
	_, lists := x.Item("_objects")
	_, hasTree := x.Item("_tree")
	isOfZope := strings.HasPrefix(x.in.class, "OFS.") && strings.HasSuffix(x.in.class, "Folder")
	return lists || hasTree || x.isHashed() || isOfZope
}

// Utilities is the attribute in which a site has the registries of all its items, such as their relations.
const Utilities = "_components"

// IsSite reports whether an object is a site or a subsite of Zope.
func (x Value) IsSite() bool {
	_, ok := x.Item(Utilities)
	return ok
}

// IsContainer reports whether an object is made to have members.
func (x Value) IsContainer() bool {
	_, isMapping := x.Mapping()
	_, isOfZopeContainer := x.Item("_SampleContainer__data")
	return isMapping || isOfZopeContainer || x.isOrderedContainer() || x.IsFolder() || x.IsBTree()
}

// Contains reports whether a member has its path in a container: it is no link to an object with another __parent__.
func (v View) Contains(ctx context.Context, container filestorage.OID, m Member, isZope bool) bool {
	if is := m.IsStrong() && !m.IsValue; !is || isZope {
		return is
	}
	if !v.mayHaveParent(m.OID) {
		return true
	}
	x, _ := v.Walk(ctx).Object(m.OID) // without it, there is no parent
	parent, _ := x.Item("__parent__")
	to, ok := parent.Strong()
	if !ok || to == container {
		return true
	}
	// The container may be a BTree in an attribute of the parent. An item would name a parent itself.
	x, _ = v.Walk(ctx).Object(container)
	_, hasParent := x.Item("__parent__")
	r, _ := v.Load(to)
	return !hasParent && slices.Contains(r.References, Reference{OID: container})
}

// mayHaveParent reports whether an object can be read, and has the name __parent__. It parses few records.
func (v View) mayHaveParent(oid filestorage.OID) bool {
	_, data, err := v.header(oid, current)
	if err == nil && (len(data) == 0 || data[0] == '.') { // elsewhere, huge or compressed
		var r Record
		r, err = v.Load(oid)
		data = r.pickles
	}
	return err == nil && bytes.Contains(data, []byte("__parent__"))
}

// Listed returns the attributes of a folder that are its members.
func (x Value) Listed() map[string]bool {
	listed := map[string]bool{}
	objects, _ := x.Item("_objects")
	descriptions, _ := objects.V.(pickle.Tuple)
	for _, d := range descriptions {
		if id, _ := x.Part(d).Item("id"); id.V != nil {
			name, _ := nameOf(id.V)
			listed[name] = true
		}
	}
	return listed
}

// dictsOfListed returns the dicts in which a folder keeps the members that it lists, if those are no attributes. A
// workflow has its states so.
func (x Value) dictsOfListed() (dicts []Value) {
	for pair := range slices.Chunk(x.Items(), 2) {
		dict, _ := pair[1].(*pickle.Object)
		if dict == nil || dict.Class != "dict" || len(dict.Items) == 0 {
			continue
		}
		_, refers := dict.Items[1].(pickle.Persistent)
		name, isName := dict.Items[0].(string)
		if !refers || !isName {
			continue
		}
		_, isAttribute := x.Item(name)
		if !isAttribute && x.Listed()[Text(name)] {
			dicts = append(dicts, x.Part(dict))
		}
	}
	return dicts
}

// members returns the members that one record lists, and the objects that list more. withAttributes takes public
// attributes for members, as suits a database without Zope.
func (x Value) members(withAttributes bool) (members []Member, more []filestorage.OID) {
	add := func(items []any, wanted func(name string) bool) {
		for pair := range slices.Chunk(items, 2) {
			if r, ok := x.Part(pair[1]).Reference(); ok && !r.Weak {
				if name, _ := nameOf(pair[0]); wanted == nil || wanted(name) {
					members = append(members, Member{Name: name, Reference: r, key: pair[0]})
				}
			}
		}
	}
	if x.IsBTree() {
		items, children := x.branch()
		add(items, nil)
		for pair := range slices.Chunk(children, 2) {
			if oid, ok := x.Part(pair[0]).Strong(); ok {
				more = append(more, oid)
			}
		}
		return members, more
	}
	names := x.holders()
	if _, isFile := x.Item("content_type"); x.IsFolder() {
		listed := x.Listed()
		add(x.Items(), func(name string) bool { return listed[name] })
		for _, dict := range x.dictsOfListed() {
			add(dict.Items(), func(name string) bool { return listed[name] })
		}
		names = []string{"_tree", hashedHolder}
	} else if _, hasSize := x.Item("size"); isFile && hasSize { // its attribute "data" is its content
		return nil, nil
	} else if withAttributes {
		add(x.Items(), func(name string) bool { return !strings.HasPrefix(name, "_") && name != "data" })
	}
	for _, name := range names {
		if held, _ := x.Item(name); held.in == nil {
			continue
		} else if oid, ok := held.Strong(); ok {
			more = append(more, oid)
		} else {
			add(held.Items(), nil)
		}
	}
	slices.SortStableFunc(members, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return members, more
}

// values returns the entries of a mapping or a bucket that are no objects, but have some.
func (x Value) values() (members []Member) {
	mapping, _ := x.Mapping()
	items := mapping.Items()
	if x.IsBTree() {
		items, _ = x.branch()
	}
	var finder pickle.Finder
	for pair := range slices.Chunk(items, 2) {
		if _, refers := x.Part(pair[1]).Reference(); !refers && x.in.references != nil && finder.IDs(pair[1]) != nil {
			name, _ := nameOf(pair[0])
			members = append(members, Member{Name: name, Reference: Reference{OID: x.in.OID}, IsValue: true})
		}
	}
	return members
}

// listingAt returns the record at a position, or an earlier one, with the state that members needs. Most records have
// no reference, and need no outline.
func (v View) listingAt(oid filestorage.OID, pos int64) (Record, Value, error) {
	r, err := v.load(oid, pos)
	if err != nil || r.References == nil {
		return r, (&node{}).whole(), err
	}
	n, err := v.outline(r)
	if err != nil {
		return r, Value{}, err
	}
	return r, n.whole(), nil
}

// Members iterates over the members of an object. It continues after the error of a record that cannot be read.
func (v View) Members(ctx context.Context, container filestorage.OID, isZope bool) iter.Seq2[Member, error] {
	return func(yield func(Member, error) bool) {
		var seen filestorage.Index
		isHashed := false
		for todo := []filestorage.OID{container}; len(todo) > 0; {
			oid := todo[len(todo)-1]
			todo = todo[:len(todo)-1]
			x, err := v.Walk(ctx).Object(oid)
			if _, again := seen.Get(oid); again && err == nil {
				if !x.IsBTree() {
					continue
				}
				err = damagedTree(container, oid)
			}
			if seen.Set(oid, 1); err != nil {
				if !yield(Member{}, err) || ctx.Err() != nil {
					return
				}
				continue
			}
			members, more := x.members(!isZope && oid == container)
			if oid == container {
				isHashed = x.isHashed()
			} else if isHashed {
				members, more = v.separateLevels(members, more)
			}
			for _, m := range append(members, x.values()...) {
				if !yield(m, nil) {
					return
				}
			}
			slices.Reverse(more)
			todo = append(todo, more...)
		}
	}
}
