package pickle

import "hash/maphash"

// Workspace makes one outline after another, with few allocations. It keeps the stack and the memo for the next one,
// and lets the outlines share short strings: the records of a database repeat their attributes and classes. The zero
// value is ready, and is for one goroutine.
type Workspace struct {
	stack, inOrder []any
	marks          []int
	shared         *sharedValues
}

// Sizes of a Workspace.
const (
	maxKeptValues = 1 << 12 // of its stack, its memo and its marks
	sharedCount   = 1 << 11
	maxShared     = 100 // bytes of a string
)

// Outline returns the shape of each of the first n pickles in b, which share one memo: enough to follow and to show
// the attributes of objects of any classes. An outline may have cycles. Its memory is a small multiple of b without
// its long strings. dropped are those of Shorten, if b is its result.
//
// It fails with ErrTooMany if its dicts and long tuples have more than limit values together.
//
// Outline does not validate: it accepts some pickles that Python refuses.
func (w *Workspace) Outline(b []byte, n, limit int, dropped ...Long) ([]any, error) {
	if w.shared == nil {
		w.shared = &sharedValues{}
	}
	o := outliner{decoder: decoder{Reader: *NewReader(b), stack: w.stack, marks: w.marks}}
	o.inOrder = w.inOrder
	o.shared = w.shared

	all, err := o.run(n, limit, dropped)
	w.stack = emptied(o.stack[:cap(o.stack)])
	w.inOrder = emptied(o.inOrder)
	w.marks = emptied(o.marks)
	return all, err
}

// emptied returns an empty slice that reuses the memory of a small one, and keeps none of its values alive.
func emptied[T any](used []T) []T {
	if cap(used) > maxKeptValues {
		return nil
	}
	clear(used)
	return used[:0]
}

// sharedValues has for each hash the last string and the last class. A nil one shares nothing.
type sharedValues struct {
	strings [sharedCount]any
	classes [sharedCount]sharedClass
}

type sharedClass struct {
	lines string
	class any
}

// text returns the string of an argument.
func (s *sharedValues) text(arg []byte) any {
	if s == nil || len(arg) > maxShared {
		return string(arg)
	}
	slot := &s.strings[maphash.Bytes(seed, arg)%sharedCount]
	known, isSet := (*slot).(string)
	if !isSet || known != string(arg) {
		*slot = string(arg)
	}
	return *slot
}

// class returns the Global for the argument of OpGlobal.
func (s *sharedValues) class(lines []byte) any {
	if s == nil || len(lines) > maxShared {
		return global(lines)
	}
	slot := &s.classes[maphash.Bytes(seed, lines)%sharedCount]
	if slot.lines != string(lines) {
		*slot = sharedClass{string(lines), global(lines)}
	}
	return slot.class
}
