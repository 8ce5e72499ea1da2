package objects

import (
	"context"
	"iter"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/sweep"
	"zodbrepl/internal/streams"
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

// positions yields those of the current records.
func (s *State) positions(yield func(uint32, int64) bool) {
	for _, pos := range s.index.All() {
		if pos != 0 && !yield(0, pos) {
			return
		}
	}
}

// sift parses the usual records on all cores. isDone takes each of those, and returns false to leave it for later.
// For one part of the file after another, sift yields what isDone has counted, and the positions that are left.
func (s *State) sift(ctx context.Context,
	isDone func(p *Parser, data []byte, counts *Report) bool) iter.Seq2[int64, sifted] {
	parsers := streams.Pool[*Parser]{Make: func() *Parser { return &Parser{isSmall: true} }}
	return sweep.Run(ctx, s.file, s.end, s.positions, func(records iter.Seq[sweep.Record]) (result sifted) {
		p := parsers.Get()
		defer parsers.Put(p)
		for r := range records {
			if r.Data == nil || !isDone(p, r.Data, &result.Report) {
				result.others = append(result.others, r.Pos)
			}
		}
		return result
	})
}

// sifted has the counts of the records that need nothing else, and the positions of the others.
type sifted struct {
	Report
	others []int64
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
