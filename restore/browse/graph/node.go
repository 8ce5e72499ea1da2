package graph

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/pickle"
)

// node is an object with the outline of its state.
type node struct {
	filestorage.Record
	exists     bool
	class      string
	size       int64
	state      any
	references []Reference
}

// isSet reports whether the object is a set of BTrees, whose state can look like that of a bucket.
func (n *node) isSet() bool {
	return strings.HasPrefix(n.class, "BTrees.") && strings.HasSuffix(n.class, "Set")
}

// cachedBytes bounds the pickles of the cached nodes. An outline takes several times as much.
const cachedBytes = 1 << 20

// Value is a part of the state of a node. The zero value is none.
type Value struct {
	in *node
	V  any // see pickle.Workspace.Outline
}

// whole returns the state of a node.
func (n *node) whole() Value { return Value{n, n.state} }

// referenceTo returns a value that refers to an object.
func referenceTo(oid filestorage.OID) Value {
	return Value{&node{references: []Reference{{OID: oid}}}, pickle.Persistent(0)}
}

// Reference returns the reference that the value is. ok is false if it is none.
func (x Value) Reference() (r Reference, ok bool) {
	id, ok := x.V.(pickle.Persistent)
	if !ok || int(id) >= len(x.in.references) {
		return r, false
	}
	return x.in.references[id], true
}

// Walk reads nodes of a view, and remembers on which record its results depend last.
type Walk struct {
	View
	ctx    context.Context
	newest filestorage.Record // position 0: none was read
}

// node reads an object. A search asks for the same ones in ever earlier views, so it continues where it was.
func (w *Walk) node(oid filestorage.OID) (*node, error) {
	if err := w.ctx.Err(); err != nil {
		return nil, err
	}
	n, err := w.cachedNode(oid)
	if err == nil {
		w.count(n.Record)
	}
	return n, err
}

func (v View) cachedNode(oid filestorage.OID) (*node, error) {
	pos := current
	if c, ok := v.nodes[oid]; ok && v.end <= c.end {
		if c.Pos < v.end {
			return c.node, nil
		}
		pos = c.Pos
	}
	r, err := v.load(oid, pos)
	if err != nil {
		return nil, err
	}
	r.OID = oid
	n, err := v.outline(r)
	if err == nil {
		v.remember(n, int64(len(r.pickles)))
	}
	return n, err
}

// maxValues bounds an outline if MaxExpanded is set.
const maxValues = 1 << 19

func (s *store) outline(r Record) (*node, error) {
	limit := math.MaxInt
	if s.MaxExpanded > 0 {
		limit = maxValues
	}
	n := &node{Record: r.Record, exists: r.Exists, class: r.Class.String(), size: r.Size, references: r.References}
	if r.Exists {
		both, err := s.outlines.Outline(r.pickles, 2, limit, r.dropped...)
		if errors.Is(err, pickle.ErrTooMany) {
			err = fmt.Errorf("%w: it has more than %d keys and values", objects.ErrNotExamined, limit)
		}
		if err != nil {
			return nil, unreadable(r, err)
		}
		n.state = both[1]
	}
	return n, nil
}

// cachedNode is the object in the views that end after its record and not after end.
type cachedNode struct {
	*node
	end, size int64
}

func (v View) remember(n *node, size int64) {
	size += 256 // a node without pickles takes memory too
	if v.cached += size - v.nodes[n.OID].size; v.cached > cachedBytes && len(v.nodes) > 32 ||
		v.cached > size+4*cachedBytes {
		clear(v.nodes)
		v.cached = size
	}
	v.nodes[n.OID] = cachedNode{n, v.end, size}
}

// Follow returns the state of the object to which a value refers, and any other value as it is. It is none for an
// object that is missing or in another database.
func (w *Walk) Follow(x Value) (Value, error) {
	r, ok := x.Reference()
	if !ok {
		return x, nil
	}
	if r.Foreign {
		return Value{}, nil
	}
	n, err := w.node(r.OID)
	if err != nil || !n.exists || n.isSet() {
		return Value{}, err
	}
	return n.whole(), nil
}

// Items returns the keys and values of a dict, or the attributes of an instance, in turn.
func (x Value) Items() []any {
	v := x.V
	for range 3 { // an instance, a pair of its dict and its slots, the dict
		switch s := v.(type) {
		case pickle.Tuple:
			if len(s) != 2 {
				return nil
			}
			if v = s[0]; v == nil {
				v = s[1]
			}
		case *pickle.Object:
			if len(s.Items) > 0 {
				return s.Items
			}
			v = s.State
		}
	}
	return nil
}

// Item returns the value of a key in items.
func (x Value) Item(key any) (_ Value, ok bool) {
	items := x.Items()
	if name, isName := key.(string); isName { // the usual case, without a call for each key
		for i := 0; i+1 < len(items); i += 2 {
			if text, isText := items[i].(string); isText && text == name {
				return Value{x.in, items[i+1]}, true
			}
		}
		return Value{}, false
	}

	for i := 0; i+1 < len(items); i += 2 {
		if items[i] == key { // key is comparable, and values of two types are unequal
			return Value{x.in, items[i+1]}, true
		}
	}
	return Value{}, false
}
