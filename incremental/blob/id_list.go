package blob

import (
	"iter"
	"sort"
)

// IDList holds the ids of millions of blobs, in 16 bytes each. It never copies them, unlike a slice that grows.
type IDList struct {
	chunks []*[chunk]ID
	n      int
}

const chunk = 4096

// Add appends a blob.
func (l *IDList) Add(id ID) {
	if l.n%chunk == 0 {
		l.chunks = append(l.chunks, new([chunk]ID))
	}
	l.n++
	*l.At(l.n - 1) = id
}

// At returns the blob at an index.
func (l *IDList) At(i int) *ID { return &l.chunks[i/chunk][i%chunk] }

// Find returns the first place in a sorted list that does not lie before a blob.
func (l *IDList) Find(id ID) int {
	return sort.Search(l.n, func(i int) bool { return l.At(i).Compare(id) >= 0 })
}

// Len, Less and Swap implement sort.Interface.
func (l *IDList) Len() int { return l.n }

func (l *IDList) Less(i, j int) bool { return l.At(i).Compare(*l.At(j)) < 0 }

func (l *IDList) Swap(i, j int) { a, b := l.At(i), l.At(j); *a, *b = *b, *a }

// All yields the blobs of a sorted list, each once: a transaction may have two records of one object.
func (l *IDList) All(yield func(Blob, error) bool) {
	for i := range l.n {
		if i > 0 && *l.At(i) == *l.At(i - 1) {
			continue
		}
		if !yield(Blob{ID: *l.At(i), State: Elsewhere}, nil) {
			return
		}
	}
}

// Described yields the blobs of the sorted list with what is known of them.
func (l *IDList) Described(known iter.Seq2[Blob, error]) iter.Seq2[Blob, error] {
	return func(yield func(Blob, error) bool) {
		i := 0
		for b, err := range Merge(l.All, known) {
			for i < l.n && l.At(i).Compare(b.ID) < 0 {
				i++
			}
			if err == nil && (i == l.n || *l.At(i) != b.ID) {
				continue
			}
			if !yield(b, err) || err != nil {
				return
			}
		}
	}
}
