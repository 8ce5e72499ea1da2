package graph

import (
	"cmp"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/fault"
)

// The states of BTrees (BTrees: BTreeTemplate.c, BucketTemplate.c). A subclass has another name and the same shape.
//
//	bucket                     ((key, value, key, value, ...), [next bucket])
//	tree of one small bucket   ((state of the bucket,),)
//	any other tree             ((child, key, child, ..., key, child), first bucket)
//	empty tree                 None
//
// A child is a reference to a tree or a bucket. Its keys are at least the key before it, and less than the one after.

// maxDepth is far more than the levels of any BTree.
const maxDepth = 64

// branch returns the items of a bucket or the children of a tree; neither for another value.
func (x Value) branch() (items, children pickle.Tuple) {
	first := func(v any) pickle.Tuple {
		if state, _ := v.(pickle.Tuple); len(state) == 1 || len(state) == 2 {
			t, _ := state[0].(pickle.Tuple)
			return t
		}
		return nil
	}
	t := first(x.V)
	if len(t) == 1 && first(t[0]) != nil {
		t = first(t[0])
	}
	if len(t)%2 == 0 {
		return t, nil
	}
	if _, ok := t[0].(pickle.Persistent); ok {
		return nil, t
	}
	return nil, nil
}

// Entries calls each with the items of a BTree or a dict, until it returns false. With a key, it reads only the
// buckets that can have that key.
func (w *Walk) Entries(x Value, key any, each func(key any, v Value) bool) error {
	if _, isText := key.(string); isText && hasIntegerKeys(x.Class()) && x.IsBTree() {
		return nil
	}
	_, err := w.descend(x, key, each, map[filestorage.OID]bool{}, 0)
	return err
}

func (w *Walk) descend(x Value, key any, each func(any, Value) bool, seen map[filestorage.OID]bool, depth int) (
	more bool, err error) {
	items, children := x.branch()
	if items == nil && children == nil {
		items = x.Items()
	}
	for i := 0; i+1 < len(items); i += 2 {
		if !each(items[i], Value{x.in, items[i+1]}) {
			return false, nil
		}
	}
	for i := 0; i < len(children); i += 2 {
		if i > 0 && compare(key, children[i-1]) < 0 || i+1 < len(children) && compare(key, children[i+1]) > 0 {
			continue
		}
		child, err := w.Follow(Value{x.in, children[i]})
		if err != nil {
			return false, err
		}
		r, _ := Value{x.in, children[i]}.Reference()
		if child.in == nil || seen[r.OID] || depth == maxDepth {
			return false, damagedTree(x.in.OID, r.OID)
		}
		seen[r.OID] = true
		if more, err := w.descend(child, key, each, seen, depth+1); !more || err != nil {
			return false, err
		}
	}
	return true, nil
}

func hasIntegerKeys(class string) bool {
	family, ok := strings.CutPrefix(class, "BTrees.")
	return ok && strings.IndexAny(family, "ILUQ") == 0
}

func damagedTree(tree, part filestorage.OID) error {
	return fault.New(fault.Corrupt, "the BTree with oid %s is damaged: its part with oid %s is missing or repeated",
		tree, part).Remedy("choose another recovery point with --at")
}

// compare returns -1 if key belongs before a separator, 1 if it belongs after it, and 0 if their order is not known.
// Python orders text by code point, which is the order of its bytes in UTF-8.
func compare(key, separator any) int {
	switch k := key.(type) {
	case string:
		if s, ok := separator.(string); ok {
			return cmp.Or(cmp.Compare(k, s), 1)
		}
	case int64:
		if s, ok := separator.(int64); ok {
			return cmp.Or(cmp.Compare(k, s), 1)
		}
	}
	return 0
}
