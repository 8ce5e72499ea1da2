package graph

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/filestorage/sweep"
)

// View is the objects of a Data.fs at a commit boundary. The views of one file share memory, and are for one
// goroutine.
type View struct {
	*store
	end int64
}

// store is a Data.fs with the index of its last boundary. Earlier records are found by their previous positions.
type store struct {
	// Reindex is set if the index is from a file, which may be damaged. It is called once, before any object is
	// reported as missing or misplaced.
	Reindex func() (*filestorage.Index, error)
	// MaxExpanded is the size to which a compressed record may expand, in bytes; 0: any.
	MaxExpanded int64
	// Scan is the same file for reading much of it. It may spare a server's pages in the cache.
	Scan *filestorage.File

	// A worker is one of several stores that read at once. It reads only small records, and notes any other.
	isWorker, hasRefused bool

	file     *filestorage.File
	index    *filestorage.Index
	parser   objects.Parser
	outlines pickle.Workspace
	buf      []byte
	nodes    map[filestorage.OID]cachedNode // the last that were read
	cached   int64                          // the bytes of their pickles

	leads     map[leadsKey]*leads // the last that were read
	leadBytes int

	// lastPacked and firstUnpacked are the positions of the transactions that isUnpacked has read; 0: there is none.
	lastPacked, firstUnpacked int64
}

// NewView returns the view at the commit boundary end. index has the last record of each object before it.
func NewView(f *filestorage.File, index *filestorage.Index, end int64) View {
	s := &store{Scan: f, file: f, index: index, buf: make([]byte, 64<<10), nodes: map[filestorage.OID]cachedNode{}}
	return View{s, end}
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

// End returns the commit boundary.
func (v View) End() int64 { return v.end }

// File returns the Data.fs.
func (v View) File() *filestorage.File { return v.file }

// UpTo returns the view without the transactions after a tid. ok is false if a pack has removed that state.
func (v View) UpTo(ctx context.Context, tid filestorage.TID) (_ View, ok bool, err error) {
	for t, err := range v.file.Backwards(v.end) {
		if err = cmp.Or(err, ctx.Err()); err != nil || t.TID <= tid {
			return v, err == nil, err
		}
		if t.Status == filestorage.StatusPacked {
			return v, false, nil
		}
		v.end = t.Pos
	}
	return v, true, nil
}

// Rewind makes the index that of this view. Later views are invalid then.
func (v View) Rewind(ctx context.Context) error {
	if !v.hasLaterRecords() {
		return nil
	}
	for oid, ok := v.index.Next(0); ok; oid, ok = v.index.Next(oid + 1) {
		if pos, _ := v.index.Get(oid); pos >= v.end {
			r, _, err := v.header(oid, pos)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			v.index.Set(oid, r.Pos)
		}
		if oid == math.MaxUint64 {
			break
		}
	}
	return nil
}

func (v View) hasLaterRecords() bool {
	for _, pos := range v.index.All() {
		if pos >= v.end {
			return true
		}
	}
	return false
}

// Indexed returns the position of an object in the index, 0 if it has none.
func (v View) Indexed(oid filestorage.OID) int64 {
	pos, _ := v.index.Get(oid)
	return pos
}

// current stands for the position of an object in the index.
const current int64 = -1

// indexed is header from the position in the index.
func (v View) indexed(oid filestorage.OID) (r filestorage.Record, data []byte, err error) {
	pos, _ := v.index.Get(oid)
	r, data, err = v.header(oid, pos)
	if reindex := v.Reindex; reindex != nil && (pos == 0 || err != nil) {
		v.Reindex = nil
		index, failed := reindex()
		if failed != nil {
			return r, nil, cmp.Or(err, failed)
		}
		v.index = index
		return v.indexed(oid)
	}
	return r, data, err
}

// header returns the record of an object in the view, and its data if that is small. It begins with the record at
// pos, which is not an earlier one. The position of the result is 0 if the object was not created yet.
func (v View) header(oid filestorage.OID, pos int64) (r filestorage.Record, data []byte, err error) {
	if pos == current {
		return v.indexed(oid)
	}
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
	if s.isWorker {
		limit = min(limit, sweep.MaxData)
	}
	r, data, err := s.file.ReadSmallRecord(pos, s.buf, limit)
	if s.isWorker && err == nil && limit > 0 && r.DataLen > 0 && !isSmall(data) {
		s.hasRefused, err = true, errNotSmall
	}
	if cap(data) > cap(s.buf) {
		s.buf = data[:0]
	}
	return r, data, err
}
