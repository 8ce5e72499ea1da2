package filestorage

import (
	"iter"
	"slices"
)

// Index holds the position of every object's current data record. The zero value is empty and ready to use. An Index
// is not safe for concurrent writing.
//
// The objects are in leaves of up to leafMax, sorted by oid. An oid is kept as its distance to the leaf's first:
//
//	first   [ 0x00        | 0x0200      | ...        the first oid of each leaf, sorted
//	leaves  [ *           | *           | ...
//	          |             +- off 0 1 2 ..  pos 52 5210 97 ..
//	          +- off 0 1 2 ..  pos 4011 ..
//
// An object takes 12 bytes when oids are set in order, as ZODB allocates them and index files list them, and about 16
// in any other order. It takes more only where fewer than some dozen oids are in a range of 2^32.
type Index struct {
	first  []OID
	leaves []*indexLeaf
	n      int
}

type indexLeaf struct {
	off []uint32 // sorted: oid - first
	pos []uint64
}

const (
	leafMax  = 512
	leafSpan = 1<<32 - 1 // the greatest distance of a leaf's last oid to its first
)

// Set sets the position of the current record of oid.
func (x *Index) Set(oid OID, pos int64) { x.swap(oid, pos) }

// swap sets the position of the current record of oid, and returns the former one. ok is false for a new oid.
func (x *Index) swap(oid OID, pos int64) (old int64, ok bool) {
	i, off, ok := x.leaf(oid)
	if !ok {
		x.begin(i+1, oid, pos)
		return 0, false
	}
	l := x.leaves[i]
	if n := len(l.off); l.off[n-1] < off { // the usual case when an index is built
		if n == leafMax {
			x.begin(i+1, oid, pos)
			if last := x.leaves[i+1]; i+2 == len(x.leaves) { // it will fill up too, and growing would leave garbage
				last.off, last.pos = slices.Grow(last.off, leafMax-1), slices.Grow(last.pos, leafMax-1)
			}
			return 0, false
		}
		l.off, l.pos = append(l.off, off), append(l.pos, uint64(pos))
		x.n++
		return 0, false
	}
	k := l.search(off)
	if l.off[k] == off {
		old, l.pos[k] = int64(l.pos[k]), uint64(pos)
		return old, true
	}
	if len(l.off) == leafMax {
		x.split(i)
		return x.swap(oid, pos)
	}
	l.off, l.pos = slices.Insert(l.off, k, off), slices.Insert(l.pos, k, uint64(pos))
	x.n++
	return 0, false
}

// search returns the number of distances that are less than off. Each is at least one more than the one before, so
// in a leaf with few gaps, only few need be compared.
func (l *indexLeaf) search(off uint32) int {
	last := len(l.off) - 1
	if off > l.off[last] {
		return last + 1
	}
	from := last - int(min(l.off[last]-off, uint32(last)))
	to := int(min(off, uint32(last)))
	return from + lowerBound(l.off[from:to], off)
}

// lowerBound returns the number of elements of sorted that are less than v. Its loop has no branch to mispredict:
// slices.BinarySearch takes half the time of building an index.
func lowerBound[T uint32 | OID](sorted []T, v T) int {
	base, n := 0, len(sorted)
	for n > 1 {
		half := n / 2
		step := 0
		if sorted[base+half-1] < v {
			step = half
		}
		base += step
		n -= half
	}
	if n == 1 && sorted[base] < v {
		base++
	}
	return base
}

// leaf returns the number of the last leaf that does not begin after oid, -1 if there is none. ok is true when oid is
// within the span of that leaf, at the distance off.
func (x *Index) leaf(oid OID) (i int, off uint32, ok bool) {
	i = len(x.first) - 1
	if i >= 0 && oid < x.first[i] {
		if i = lowerBound(x.first, oid); x.first[i] != oid {
			i--
		}
	}
	if i < 0 || oid-x.first[i] > leafSpan {
		return i, 0, false
	}
	return i, uint32(oid - x.first[i]), true
}

// begin inserts a leaf of one object as number i.
func (x *Index) begin(i int, oid OID, pos int64) {
	x.insertLeaf(i, oid, &indexLeaf{off: []uint32{0}, pos: []uint64{uint64(pos)}})
	x.n++
}

func (x *Index) insertLeaf(i int, first OID, l *indexLeaf) {
	x.first, x.leaves = slices.Insert(x.first, i, first), slices.Insert(x.leaves, i, l)
}

// split replaces leaf i by its two halves. Both are copies: neither keeps the other's memory.
func (x *Index) split(i int) {
	const half = leafMax / 2
	l := x.leaves[i]
	low := &indexLeaf{off: slices.Clone(l.off[:half]), pos: slices.Clone(l.pos[:half])}
	high := &indexLeaf{off: slices.Clone(l.off[half:]), pos: slices.Clone(l.pos[half:])}
	base := high.off[0]
	for k := range high.off {
		high.off[k] -= base
	}
	x.leaves[i] = low
	x.insertLeaf(i+1, x.first[i]+OID(base), high)
}

// Get returns the position of the current record of oid. ok is false when oid is not in the index.
func (x *Index) Get(oid OID) (pos int64, ok bool) {
	i, off, ok := x.leaf(oid)
	if !ok {
		return 0, false
	}
	l := x.leaves[i]
	k := l.search(off)
	if k == len(l.off) || l.off[k] != off {
		return 0, false
	}
	return int64(l.pos[k]), true
}

// Next returns the first oid from the given one on. ok is false when there is none.
func (x *Index) Next(oid OID) (next OID, ok bool) {
	i, off, ok := x.leaf(oid)
	if ok {
		if k := x.leaves[i].search(off); k < len(x.leaves[i].off) {
			return x.first[i] + OID(x.leaves[i].off[k]), true
		}
	}
	if i+1 < len(x.first) {
		return x.first[i+1], true
	}
	return 0, false
}

// Len returns the number of objects.
func (x *Index) Len() int { return x.n }

// All iterates over the objects and their positions, in the order of oids. Do not change the index during the
// iteration.
func (x *Index) All() iter.Seq2[OID, int64] {
	return func(yield func(OID, int64) bool) {
		for i, l := range x.leaves {
			for k, off := range l.off {
				if !yield(x.first[i]+OID(off), int64(l.pos[k])) {
					return
				}
			}
		}
	}
}
