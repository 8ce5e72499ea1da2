// Package idlist holds the ids of millions of blobs in little memory.
package idlist

import (
	"iter"
	"sort"

	"zodbrepl/incremental/blob"
)

// List is a list that takes 16 bytes for each blob. It never copies them, unlike a slice that grows.
type List struct {
	chunks []*[chunk]blob.ID
	n      int
}

const chunk = 4096

// Add appends a blob.
func (l *List) Add(id blob.ID) {
	if l.n%chunk == 0 {
		l.chunks = append(l.chunks, new([chunk]blob.ID))
	}
	l.n++
	*l.At(l.n - 1) = id
}

// At returns the blob at an index.
func (l *List) At(i int) *blob.ID { return &l.chunks[i/chunk][i%chunk] }

// Find returns the first place in a sorted list that does not lie before a blob.
func (l *List) Find(id blob.ID) int {
	return sort.Search(l.n, func(i int) bool { return l.At(i).Compare(id) >= 0 })
}

// Len, Less and Swap implement sort.Interface.
func (l *List) Len() int { return l.n }

func (l *List) Less(i, j int) bool { return l.At(i).Compare(*l.At(j)) < 0 }

func (l *List) Swap(i, j int) { a, b := l.At(i), l.At(j); *a, *b = *b, *a }

// All yields the blobs of a sorted list, each once: a transaction may have two records of one object.
func (l *List) All(yield func(blob.Blob, error) bool) {
	for i := range l.n {
		if i > 0 && *l.At(i) == *l.At(i - 1) {
			continue
		}
		if !yield(blob.Blob{ID: *l.At(i), State: blob.Elsewhere}, nil) {
			return
		}
	}
}

// Described yields the blobs of the sorted list with what is known of them.
func (l *List) Described(known iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		i := 0
		for b, err := range blob.Merge(l.All, known) {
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
