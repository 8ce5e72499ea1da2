package graph

import (
	"context"
	"errors"
	"iter"

	"zodbrepl/filestorage/sweep"
	"zodbrepl/internal/streams"
)

// smallCompressed is the size of the largest compressed record that a worker expands, in bytes.
const smallCompressed = 4 << 10

// errNotSmall is the error of a worker about a record that may take much memory.
var errNotSmall = errors.New("the record is left to the main goroutine")

func isSmall(data []byte) bool {
	return len(data) > 0 && (data[0] != '.' || len(data) <= smallCompressed)
}

// sweepMap parses the records of some objects on all cores, and yields the results of examine in the order of the
// file. Each position has a key, from which slotOf gives the object. examine gets a view for its goroutine alone, and
// the records that are small and sound. The caller loads the others.
func sweepMap[T any](ctx context.Context, m *Map, positions sweep.Positions, slotOf func(key uint32) Slot,
	examine func(View, iter.Seq2[uint32, Record]) T) iter.Seq2[int64, T] {
	workers := streams.Pool[View]{Make: func() View {
		v := NewView(m.file, m.index, m.end)
		v.MaxExpanded, v.isWorker = m.MaxExpanded, true
		return v
	}}
	inView := func(yield func(uint32, int64) bool) {
		for key, pos := range positions {
			if pos > 0 && pos < m.end && !yield(key, pos) {
				return
			}
		}
	}

	return sweep.Run(ctx, m.Scan, m.end, inView, func(swept iter.Seq[sweep.Record]) T {
		v := workers.Get()
		defer workers.Put(v)
		return examine(v, func(yield func(uint32, Record) bool) {
			r := Record{Exists: true}
			for s := range swept {
				r.Record = s.Record
				isSound := isSmall(s.Data) && m.Slot(s.OID) == slotOf(s.Key) && v.parse(&r, s.Data) == nil
				if isSound && !yield(s.Key, r) {
					return
				}
			}
		})
	})
}
