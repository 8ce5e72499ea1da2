package content

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/statediff"
)

// Limits of a copied value.
const (
	maxText   = 1 << 20 // the bytes of a string
	maxLevels = 100     // values within values
	maxName   = 200     // the characters of a key, a class or a file name
)

// copier copies the value of one attribute with its parts.
type copier struct {
	item      *Item
	isPart    func(filestorage.OID) bool
	hasUnread bool  // an object that may be a part cannot be read
	left      int   // bytes; negative: the value is too large, and the copy is useless
	open      []any // the oids and the objects that contain the current value
	leaves    map[leaf]*statediff.Value
	levels    int
}

// digestOf covers a value itself, and the oids to which it refers.
func digestOf(x graph.Value) uint64 {
	d := graph.Digester{Refer: func(graph.Reference) uint64 { return 0 }}
	return d.Digest(x)
}

func (c *copier) value(x graph.Value) *statediff.Value {
	c.left -= valueSize
	if c.levels == maxLevels {
		c.left = -1
	}
	if c.left < 0 {
		return statediff.Seal(statediff.Value{})
	}

	c.levels++
	v := c.unsealed(x)
	c.levels--
	return c.seal(v)
}

// leaf is a value without entries.
type leaf struct {
	shape       statediff.Shape
	class, text string
	content     uint64
}

// seal keeps one copy of equal leaves. Most values in a large attribute repeat, such as None and "".
func (c *copier) seal(v statediff.Value) *statediff.Value {
	if v.Entries != nil || v.OID != 0 || v.Err != nil {
		return statediff.Seal(v)
	}

	key := leaf{v.Shape, v.Class, v.Text, v.Content}
	if c.leaves[key] == nil {
		c.leaves[key] = statediff.Seal(v)
	} else {
		c.left += valueSize - repeatedSize
	}
	return c.leaves[key]
}

func (c *copier) unsealed(x graph.Value) statediff.Value {
	switch v := x.V.(type) {
	case string, *pickle.Long:
		return c.text(x)
	case pickle.Persistent:
		return c.reference(x)
	case pickle.Tuple:
		return statediff.Value{Shape: statediff.List, Class: "tuple", Entries: c.elements(x, v)}
	case *pickle.Object:
		if slices.Contains(c.open, any(v)) {
			return statediff.Value{Text: "..."}
		}
		defer c.enter(v)()
		return c.object(x, v)
	case float64:
		return statediff.Value{Text: Format(x, nil), Exact: strconv.FormatFloat(v, 'e', -1, 64), Content: digestOf(x)}
	}
	return statediff.Value{Text: Format(x, nil), Content: digestOf(x)}
}

func (c *copier) enter(container any) (leave func()) {
	c.open = append(c.open, container)
	return func() { c.open = c.open[:len(c.open)-1] }
}

func unread(err error) statediff.Value { return statediff.Value{Shape: statediff.Unread, Err: err} }

func (c *copier) text(x graph.Value) statediff.Value {
	size, _ := x.Size()
	if size > maxText {
		v := unread(fmt.Errorf("too large to compare: a text has %s, and the limit is %d MiB", units.Bytes(size),
			maxText>>20))
		v.Text = "(a text of " + units.Bytes(size) + ")"
		v.Content = digestOf(x)
		return v
	}

	var stored strings.Builder
	if err := c.item.walk.WriteString(&stored, x); err != nil {
		return unread(err)
	}
	text := graph.Text(stored.String())
	c.left -= len(text)
	return statediff.Value{Shape: statediff.String, Text: text, Content: uint64(size)} // the size shows the encoding
}

func (c *copier) reference(x graph.Value) statediff.Value {
	oid, isStrong := x.Strong()
	link := statediff.Value{Shape: statediff.Reference, Text: Format(x, nil), OID: oid}
	if !isStrong || oid == c.item.Record().OID || slices.Contains(c.open, any(oid)) {
		return link
	}
	isPart := c.isPart(oid)
	if !isPart && !c.hasUnread {
		return link
	}

	state, err := c.item.walk.Object(oid)
	if err != nil {
		v := unread(err)
		v.Content = uint64(oid)
		return v
	}
	if !isPart {
		return link
	}

	defer c.enter(oid)()
	v := c.record(state)
	v.Class = short(state.Class())
	v.OID = oid
	return v
}

// record copies the state of a part.
func (c *copier) record(x graph.Value) statediff.Value {
	if v, ok := c.known(x, true); ok {
		return v
	}

	switch {
	case strings.HasPrefix(x.Class(), "BTrees.") && strings.HasSuffix(x.Class(), "Set"):
		return statediff.Value{Shape: statediff.List, Entries: c.setKeys(x, nil)}
	case x.IsBTree():
		return c.tree(x)
	}

	v := c.unsealed(x)
	if v.Shape != statediff.Mapping || v.Class != "dict" {
		return statediff.Value{Shape: statediff.Mapping, Entries: []statediff.Entry{{Value: statediff.Seal(v)}}}
	}
	if len(v.Entries) != 1 || v.Entries[0].ID != "data" && v.Entries[0].ID != "_container" {
		return v
	}

	held := v.Entries[0].Value // of a persistent mapping or list
	if held.Class == "dict" || held.Class == "list" {
		return *held
	}
	return v
}

func (c *copier) tree(x graph.Value) statediff.Value {
	v := statediff.Value{Shape: statediff.Mapping}
	err := c.item.walk.Entries(x, nil, func(key any, value graph.Value) bool {
		v.Entries = append(v.Entries, c.entry(value.Part(key), value))
		return c.left >= 0
	})
	if err != nil {
		return unread(err)
	}
	return v
}

// setKeys appends the keys of a set of BTrees. Its states are those of a BTree, without the values.
func (c *copier) setKeys(x graph.Value, keys []statediff.Entry) []statediff.Entry {
	state, _ := x.V.(pickle.Tuple)
	if len(state) == 0 {
		return keys
	}
	first, _ := state[0].(pickle.Tuple)
	if !strings.HasSuffix(x.Class(), "TreeSet") {
		return append(keys, c.elements(x, first)...)
	}

	for i := 0; i < len(first) && c.left >= 0; i += 2 {
		oid, refers := x.Part(first[i]).Strong()
		if bucket, _ := first[i].(pickle.Tuple); !refers && len(bucket) > 0 {
			inline, _ := bucket[0].(pickle.Tuple)
			return append(keys, c.elements(x, inline)...)
		}

		child, err := c.item.walk.Object(oid)
		if err != nil {
			return append(keys, statediff.Entry{Value: statediff.Seal(unread(err))})
		}
		c.left -= valueSize // it ends a cycle in a damaged set
		keys = c.setKeys(child, keys)
	}
	return keys
}

func short(name string) string {
	if len(name) <= maxName {
		return graph.Text(name)
	}
	return fmt.Sprintf("%.*s", maxName, graph.Text(name))
}

func (c *copier) object(x graph.Value, o *pickle.Object) statediff.Value {
	if text, _ := timeOf(o); text != "" {
		return statediff.Value{Text: timeText(x, o), Exact: exactTime(x, o), Content: digestOf(x)}
	}
	if o.Dropped > 0 {
		v := unread(fmt.Errorf("too large to compare: a list has %d elements", len(o.Elements)+o.Dropped))
		v.Content = digestOf(x)
		return v
	}

	v, ok := c.known(x, false)
	if !ok {
		v = c.composed(x, o)
	}
	v.Class = short(string(o.Class))
	return v
}

// composed copies the arguments, elements, items and state of an object. Most objects have only one of these.
func (c *copier) composed(x graph.Value, o *pickle.Object) statediff.Value {
	isList := o.Class == "list" || o.Class == "set" || len(o.Args)+len(o.Elements) > 0
	if isList && o.Items == nil && o.State == nil {
		return statediff.Value{Shape: statediff.List, Entries: c.elements(x, slices.Concat(o.Args, o.Elements))}
	}

	v := statediff.Value{Shape: statediff.Mapping, Entries: c.items(x, o.Items)}
	add := func(name string, value any) {
		e := statediff.Entry{Key: name, ID: statediff.NoString + name, Value: c.value(x.Part(value))}
		v.Entries = append(v.Entries, e)
	}
	if len(o.Args) > 0 {
		add("(arguments)", o.Args)
	}
	if len(o.Elements) > 0 {
		add("(elements)", pickle.Tuple(o.Elements))
	}

	attributes, _ := o.State.(*pickle.Object)
	if attributes != nil && attributes.Class == "dict" && o.Items == nil {
		v.Entries = append(v.Entries, c.items(x, attributes.Items)...)
	} else if o.State != nil {
		add("(state)", o.State)
	}
	return v
}

func (c *copier) elements(in graph.Value, values []any) (all []statediff.Entry) {
	for i := 0; i < len(values) && c.left >= 0; i++ {
		all = append(all, statediff.Entry{Value: c.value(in.Part(values[i]))})
	}
	return all
}

func (c *copier) items(in graph.Value, keysAndValues []any) (all []statediff.Entry) {
	for i := 0; i+1 < len(keysAndValues) && c.left >= 0; i += 2 {
		all = append(all, c.entry(in.Part(keysAndValues[i]), in.Part(keysAndValues[i+1])))
	}
	return all
}

func (c *copier) entry(key, value graph.Value) statediff.Entry {
	id, isString := key.V.(string)
	name := short(id)
	if !isString {
		id = fmt.Sprint(statediff.NoString, digestOf(key))
	}
	if name == "" {
		name = short(Format(key, nil))
	}

	c.left -= len(id)
	return statediff.Entry{Key: name, ID: id, Value: c.value(value)}
}
