package graph

import (
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
)

// View is the objects of a Data.fs at a commit boundary. The views of one file share memory, and are for one
// goroutine.
type View struct {
	*store
	end int64
}

// store is a Data.fs with the index of its last boundary. Earlier records are found by their previous positions.
type store struct {
	file   *filestorage.File
	index  *filestorage.Index
	parser objects.Parser
	buf    []byte
	nodes  map[filestorage.OID]cachedNode // the last that were read
	cached int64                          // the bytes of their pickles
}

// NewView returns the view at the commit boundary end. index has the last record of each object before it.
func NewView(f *filestorage.File, index *filestorage.Index, end int64) View {
	return View{&store{file: f, index: index, buf: make([]byte, 64<<10), nodes: map[filestorage.OID]cachedNode{}}, end}
}

// Before returns the view before a transaction. ok is false if a pack has removed that state.
func (v View) Before(t filestorage.Transaction) (_ View, ok bool) {
	return View{v.store, t.Pos}, t.Status != filestorage.StatusPacked
}

// Last returns the last transaction of the view. ok is false if it has none.
func (v View) Last() (t filestorage.Transaction, ok bool, err error) {
	for t, err := range v.file.Backwards(v.end) {
		return t, err == nil, err
	}
	return t, false, nil
}

// header returns the record of an object in the view, and its data if that is small. It begins with the record at
// pos, which is not an earlier one. The position of the result is 0 if the object was not created yet.
func (v View) header(oid filestorage.OID, pos int64) (r filestorage.Record, data []byte, err error) {
	for pos != 0 {
		limit := uint64(objects.MaxRecord)
		if pos >= v.end {
			limit = 0
		}
		if r, data, err = v.read(pos, limit); err != nil {
			return r, nil, err
		}
		if r.OID != oid {
			return r, nil, &filestorage.CorruptError{File: v.file.Name(), Pos: pos, TID: r.TID,
				Cause: fmt.Sprintf("a record of oid %s is expected here, not one of oid %s", oid, r.OID)}
		}
		if pos < v.end {
			return r, data, nil
		}
		pos = int64(r.Prev) // ReadSmallRecord accepts only an earlier position
	}
	return filestorage.Record{}, nil, nil
}

func (s *store) read(pos int64, limit uint64) (filestorage.Record, []byte, error) {
	r, data, err := s.file.ReadSmallRecord(pos, s.buf, limit)
	if cap(data) > cap(s.buf) {
		s.buf = data[:0]
	}
	return r, data, err
}
