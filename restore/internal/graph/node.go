package graph

import (
	"context"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/pickle"
)

// node is an object with the outline of its state.
type node struct {
	filestorage.Record
	exists     bool
	class      string
	state      any
	references []Reference
}

// cachedBytes bounds the pickles of the cached nodes. An outline takes several times as much.
const cachedBytes = 1 << 20

// value is a part of the state of a node. The zero value is none.
type value struct {
	in *node
	v  any
}

// whole returns the state of a node.
func (n *node) whole() value { return value{n, n.state} }

// referenceTo returns a value that refers to an object.
func referenceTo(oid filestorage.OID) value {
	return value{&node{references: []Reference{{OID: oid}}}, pickle.Persistent(0)}
}

// reference returns the reference that the value is. ok is false if it is none.
func (x value) reference() (r Reference, ok bool) {
	id, ok := x.v.(pickle.Persistent)
	if !ok || int(id) >= len(x.in.references) {
		return r, false
	}
	return x.in.references[id], true
}

// walk reads nodes of a view, and remembers on which record its results depend last.
type walk struct {
	View
	ctx    context.Context
	newest filestorage.Record // position 0: none was read
}

// node reads an object. A search asks for the same ones in ever earlier views, so it continues where it was.
func (w *walk) node(oid filestorage.OID) (*node, error) {
	if err := w.ctx.Err(); err != nil {
		return nil, err
	}
	n, err := w.cachedNode(oid)
	if err == nil && n.Pos > w.newest.Pos {
		w.newest = n.Record
	}
	return n, err
}

func (v View) cachedNode(oid filestorage.OID) (*node, error) {
	pos, _ := v.index.Get(oid)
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
	n := &node{Record: r.Record, exists: r.Exists, class: r.Class.String(), references: r.References}
	if n.OID = oid; r.Exists {
		both, err := pickle.Outline(r.pickles, 2)
		if err != nil {
			return nil, unreadable(r, err)
		}
		n.state = both[1]
	}
	v.remember(n, int64(len(r.pickles)))
	return n, nil
}

// cachedNode is the object in the views that end after its record and not after end.
type cachedNode struct {
	*node
	end, size int64
}

func (v View) remember(n *node, size int64) {
	size += 256 // a node without pickles takes memory too
	if v.cached += size - v.nodes[n.OID].size; v.cached > cachedBytes && len(v.nodes) > 32 {
		clear(v.nodes)
		v.cached = size
	}
	v.nodes[n.OID] = cachedNode{n, v.end, size}
}

// follow returns the state of the object to which a value refers, and any other value as it is. It is none for an
// object that is missing or in another database.
func (w *walk) follow(x value) (value, error) {
	r, ok := x.reference()
	if !ok {
		return x, nil
	}
	if r.Foreign {
		return value{}, nil
	}
	n, err := w.node(r.OID)
	if err != nil || !n.exists || strings.HasPrefix(n.class, "BTrees.") && strings.HasSuffix(n.class, "Set") {
		return value{}, err // the state of a set can look like that of a bucket
	}
	return n.whole(), nil
}

// items returns the keys and values of a dict, or the attributes of an instance, in turn.
func (x value) items() []any {
	v := x.v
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

// item returns the value of a key in items.
func (x value) item(key any) (_ value, ok bool) {
	items := x.items()
	for i := 0; i+1 < len(items); i += 2 {
		if items[i] == key { // key is comparable, and values of two types are unequal
			return value{x.in, items[i+1]}, true
		}
	}
	return value{}, false
}
