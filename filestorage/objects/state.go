package objects

import (
	"context"
	"math"
	"slices"

	"zodbrepl/filestorage"
)

// State is the objects of a Data.fs at a commit boundary.
type State struct {
	file  *filestorage.File
	end   int64
	index *filestorage.Index // the position of a deleted object is 0
}

// StateOf returns the objects of the index that filestorage.File.CheckCurrent gave for the commit boundary end.
func StateOf(f *filestorage.File, end int64, index *filestorage.Index) *State {
	return &State{f, end, index}
}

// Current reads the headers of a file up to the commit boundary end.
func Current(ctx context.Context, f *filestorage.File, end int64) (*State, error) {
	s := StateOf(f, end, &filestorage.Index{})
	check := filestorage.NewChecker(f.Name(), filestorage.MagicSize)
	check.NoHeads = true
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		_, exists, err := f.Resolve(r)
		if !exists {
			r.Pos = 0
		}
		s.index.Set(r.OID, r.Pos)
		return err
	}
	return s, f.Feed(ctx, check, end)
}

// Has reports whether an object exists.
func (s *State) Has(oid filestorage.OID) bool {
	pos, _ := s.index.Get(oid)
	return pos != 0
}

// sortedAtOnce bounds the memory of positions. It is a variable for tests.
var sortedAtOnce = 1 << 19

// One goroutine examines at most batchSize records in a row, which begin within batchSpan bytes.
const (
	batchSize = 256
	batchSpan = 1 << 20
)

// batches iterates over the positions of the current records, in the order of the file.
func (s *State) batches(yield func([]int64) bool) {
	var found []int64
	for from := int64(1); from < math.MaxInt64; {
		to := int64(math.MaxInt64)
		found = found[:0]
		for _, pos := range s.index.All() {
			if pos < from || pos >= to {
				continue
			}
			if found = append(found, pos); len(found) == 2*sortedAtOnce {
				slices.Sort(found)
				found, to = found[:sortedAtOnce], found[sortedAtOnce]
			}
		}
		slices.Sort(found)
		for rest := found; len(rest) > 0; {
			n, _ := slices.BinarySearch(rest[:min(len(rest), batchSize)], rest[0]+batchSpan)
			if !yield(slices.Clone(rest[:n])) {
				return
			}
			rest = rest[n:]
		}
		from = to
	}
}

// reader reads and parses records of at most Parser.limit bytes. It is for one goroutine.
type reader struct {
	Parser
	file *filestorage.File
	buf  []byte
}

// read returns a record and the data that ZODB loads for it, which is valid until the next read. The error is
// errTooLarge or one of reading.
func (r *reader) read(pos int64) (filestorage.Record, []byte, error) {
	limit := uint64(r.limit())
	record, data, err := r.file.ReadSmallRecord(pos, r.buf, limit)
	holder := record
	if err == nil && record.DataLen == 0 {
		if holder, _, err = r.file.Resolve(record); err == nil {
			_, data, err = r.file.ReadSmallRecord(holder.Pos, r.buf, limit)
		}
	}
	if err == nil && holder.DataLen > limit {
		err = errTooLarge
	}
	if cap(data) > cap(r.buf) { // data has lost the room of the header
		r.buf = data[:0]
	}
	return record, data, err
}
