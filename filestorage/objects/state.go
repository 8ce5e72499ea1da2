package objects

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
)

// State is the objects of a Data.fs at a commit boundary.
type State struct {
	file  *filestorage.File
	end   int64
	index filestorage.Index // the position of a deleted object is 0
}

// Current reads the headers of a file up to the commit boundary end.
func Current(ctx context.Context, f *filestorage.File, end int64) (*State, error) {
	s := &State{file: f, end: end}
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

// Visit receives a record and its data, which is valid until it returns. A record with a back pointer may have none.
// skipped matches ErrNotExamined if the data is too large to be passed.
type Visit func(r filestorage.Record, data []byte, skipped error) error

// each visits the current record of every object, in the order of the file, with the data that ZODB loads for it.
func (s *State) each(ctx context.Context, progress func(done, total int64), visit Visit) error {
	check := filestorage.NewChecker(s.file.Name(), filestorage.MagicSize)
	isCurrent := func(r filestorage.Record) bool { pos, _ := s.index.Get(r.OID); return pos == r.Pos }
	Gather(check, isCurrent, func(r filestorage.Record, data []byte, skipped error) error {
		if r.DataLen > 0 {
			return visit(r, data, skipped)
		}
		holder, _, err := s.file.Resolve(r)
		if err == nil && holder.DataLen > MaxRecord {
			return visit(r, nil, errTooLarge)
		}
		if err == nil {
			_, data, err = s.file.ReadRecord(holder.Pos, data[:0])
		}
		if err != nil {
			return err
		}
		return visit(r, data, nil)
	})
	reported := int64(0)
	check.OnEnd = func(end int64) error {
		if progress != nil && end-reported > 1<<20 {
			reported = end
			progress(end, s.end)
		}
		return nil
	}
	return s.file.Feed(ctx, check, s.end)
}

// Gather makes a Checker visit the wanted records of its stream, each with its own data. It sets OnRecord and OnData.
func Gather(check *filestorage.Checker, wanted func(filestorage.Record) bool, visit Visit) {
	var current filestorage.Record
	var data []byte
	gathers := false
	check.NoHeads = true
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		switch current, data, gathers = r, data[:0], false; {
		case !wanted(r):
		case r.DataLen > MaxRecord:
			return visit(r, nil, errTooLarge)
		case r.DataLen == 0:
			return visit(r, data, nil)
		default:
			gathers = true
		}
		return nil
	}
	check.OnData = func(piece []byte) error {
		if !gathers {
			return nil
		}
		if size := int(current.DataLen); len(piece) < size {
			data = append(slices.Grow(data, size-len(data)), piece...)
			if piece = data; len(data) < size {
				return nil
			}
		}
		return visit(current, piece, nil)
	}
}
