package blob

import (
	"cmp"
	"container/heap"
	"iter"
)

// Merge yields the blobs of several sorted lists, sorted, and each only once. When several lists have one, it is the
// one of which most is known. Merge ends with the first error of a list.
func Merge(lists ...iter.Seq2[Blob, error]) iter.Seq2[Blob, error] {
	if len(lists) == 1 {
		return lists[0]
	}
	return func(yield func(Blob, error) bool) {
		var h heads
		for _, list := range lists {
			next, stop := iter.Pull2(list)
			defer stop()
			if b, err, ok := next(); err != nil {
				yield(Blob{}, err)
				return
			} else if ok {
				h = append(h, &head{b, next})
			}
		}
		heap.Init(&h)
		for len(h) > 0 {
			best := h[0].Blob
			for len(h) > 0 && h[0].ID == best.ID {
				if rank[h[0].State] > rank[best.State] {
					best = h[0].Blob
				}
				b, err, ok := h[0].next()
				switch {
				case err != nil:
					yield(Blob{}, err)
					return
				case ok:
					h[0].Blob = b
					heap.Fix(&h, 0)
				default:
					heap.Pop(&h)
				}
			}
			if !yield(best, nil) {
				return
			}
		}
	}
}

// rank orders the states by what is known.
var rank = map[State]int{Elsewhere: 0, Missing: 1, Packed: 2, Stored: 3}

// head is the first blob of what is left of a list.
type head struct {
	Blob
	next func() (Blob, error, bool)
}

// heads implements heap.Interface.
type heads []*head

func (h heads) Len() int           { return len(h) }
func (h heads) Less(i, j int) bool { return h[i].Compare(h[j].ID) < 0 }
func (h heads) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *heads) Push(x any)        { *h = append(*h, x.(*head)) }
func (h *heads) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// Each yields the blobs of a slice.
func Each(blobs []Blob) iter.Seq2[Blob, error] {
	return func(yield func(Blob, error) bool) {
		for _, b := range blobs {
			if !yield(b, nil) {
				return
			}
		}
	}
}

// Without yields the blobs of a list that others does not have. An error of others ends it, too.
func Without(list, others iter.Seq2[Blob, error]) iter.Seq2[Blob, error] {
	return func(yield func(Blob, error) bool) {
		next, stop := iter.Pull2(others)
		defer stop()
		other, oerr, more := next()
		for b, err := range list {
			for more && oerr == nil && other.Compare(b.ID) < 0 {
				other, oerr, more = next()
			}
			err = cmp.Or(err, oerr)
			if err == nil && more && other.ID == b.ID {
				continue
			}
			if !yield(b, err) || err != nil {
				return
			}
		}
	}
}

// InStore yields the blobs of a list whose content the repository has.
func InStore(list iter.Seq2[Blob, error]) iter.Seq2[Blob, error] {
	return func(yield func(Blob, error) bool) {
		for b, err := range list {
			if (err != nil || b.State == Stored) && !yield(b, err) {
				return
			}
		}
	}
}
