package graph

import (
	"cmp"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/pickle"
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
func (x value) branch() (items, children pickle.Tuple) {
	first := func(v any) pickle.Tuple {
		if state, _ := v.(pickle.Tuple); len(state) == 1 || len(state) == 2 {
			t, _ := state[0].(pickle.Tuple)
			return t
		}
		return nil
	}
	t := first(x.v)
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

// entries calls each with the items of a BTree or a dict, until it returns false. With a key, it reads only the
// buckets that can have that key.
func (w *walk) entries(x value, key any, each func(key any, v value) bool) error {
	_, err := w.descend(x, key, each, map[filestorage.OID]bool{}, 0)
	return err
}

func (w *walk) descend(x value, key any, each func(any, value) bool, seen map[filestorage.OID]bool, depth int) (
	more bool, err error) {
	items, children := x.branch()
	if items == nil && children == nil {
		items = x.items()
	}
	for i := 0; i+1 < len(items); i += 2 {
		if !each(items[i], value{x.in, items[i+1]}) {
			return false, nil
		}
	}
	for i := 0; i < len(children); i += 2 {
		if i > 0 && compare(key, children[i-1]) < 0 || i+1 < len(children) && compare(key, children[i+1]) > 0 {
			continue
		}
		child, err := w.follow(value{x.in, children[i]})
		if err != nil {
			return false, err
		}
		r, _ := value{x.in, children[i]}.reference()
		if child.in == nil || seen[r.OID] || depth == maxDepth {
			return false, fault.New(fault.Corrupt, "the BTree with oid %s is damaged: its part with oid %s is "+
				"missing or repeated", x.in.OID, r.OID).Remedy("choose another recovery point with --at")
		}
		seen[r.OID] = true
		if more, err := w.descend(child, key, each, seen, depth+1); !more || err != nil {
			return false, err
		}
	}
	return true, nil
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
