package lostobjects

import (
	"bytes"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/pickle"
)

// The state of a BTree or a TreeSet that has buckets of its own, and of each inner node below it:
//
//	((child, key, child, ..., child), first bucket)
//
// The class of such a node may be any subclass, so only this shape identifies it.

// maxValues limits the outline of a node. A real one has at most 500 children.
const maxValues = 1 << 20

// innerNode is the root or an inner node of a BTree.
type innerNode struct {
	oid      filestorage.OID
	children []filestorage.OID
}

// trees has the parent of each node of the readable BTrees.
type trees struct{ parents filestorage.Index }

func (t *trees) add(node innerNode) {
	for _, child := range node.children {
		t.parents.Set(child, int64(node.oid))
	}
}

// rootAbove returns the highest readable node above an object, and nil if the object is no node's child.
func (t *trees) rootAbove(oid filestorage.OID) (root *filestorage.OID) {
	for range t.parents.Len() { // damage may make a cycle
		parent, ok := t.parents.Get(oid)
		if !ok {
			break
		}
		oid = filestorage.OID(parent)
		root = &oid
	}
	return root
}

// isBucket reports whether a class is that of the leaves of a BTree or a TreeSet.
func isBucket(c objects.Class) bool {
	if !bytes.HasPrefix(c.Module, []byte("BTrees.")) || bytes.HasSuffix(c.Name, []byte("TreeSet")) {
		return false
	}
	return bytes.HasSuffix(c.Name, []byte("Bucket")) || bytes.HasSuffix(c.Name, []byte("Set"))
}

// childrenIn returns the children in the data of a node, and nil for any other record.
func childrenIn(parser *objects.Parser, data []byte) (children []filestorage.OID) {
	var referred []filestorage.OID
	if _, err := parser.Parse(data, func(to objects.Reference) { referred = append(referred, to.OID) }); err != nil {
		return nil
	}
	record, err := pickle.OutlineRecord(parser.Pickles(), maxValues)
	state, _ := record.State.(pickle.Tuple)
	if err != nil || len(state) != 2 {
		return nil
	}

	entries, _ := state[0].(pickle.Tuple)
	if _, isReference := state[1].(pickle.Persistent); !isReference || len(entries)%2 == 0 {
		return nil
	}
	for i := 0; i < len(entries); i += 2 {
		child, isReference := entries[i].(pickle.Persistent)
		if !isReference || int(child) >= len(referred) {
			return nil
		}
		children = append(children, referred[child])
	}
	return children
}
