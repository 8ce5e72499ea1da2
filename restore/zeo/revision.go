package zeo

import (
	"fmt"

	"zodbrepl/filestorage"
)

// current returns the position of the current record of an object.
func (s *Storage) current(oid filestorage.OID) (file *filestorage.File, pos int64, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	pos, ok := s.index.Get(oid)
	if !ok {
		return nil, 0, posKeyError(oid)
	}
	return s.file, pos, nil
}

// maxHeld is the size up to which the data of a record is read at once, and fits into one of the buffers.
const maxHeld = bufferSize - room - filestorage.DataHeaderSize

// content is the data of a record.
type content struct {
	data  []byte  // perhaps in the buffer that was given
	large *stream // in place of data, if that exceeds maxHeld
}

// value returns the data for a message.
func (c content) value() any {
	if c.large != nil {
		return c.large
	}
	return c.data
}

// revision is the data of an object from one transaction to the next one that changed it.
type revision struct {
	content
	from filestorage.TID
	to   filestorage.TID // 0: it is current
	pos  int64           // of the current record
	file *filestorage.File
}

// end returns the transaction that ended the revision, nil if it is current.
func (r revision) end() any {
	if r.to == 0 {
		return nil
	}
	return r.to
}

// before returns the revision of an object before a transaction, ok is false if there was none. Who began to read
// before a pack also finds what it has removed.
func (s *Storage) before(oid filestorage.OID, tid filestorage.TID, buf []byte) (r revision, ok bool, err error) {
	r, ok, err = s.find(oid, tid, buf)
	if old := s.old.Load(); old != nil && !ok && err == nil && tid <= old.last+1 {
		if r, ok, err = old.find(oid, tid, buf); r.to == 0 {
			r.to = tid // it was valid until then; later the pack may have removed a change
		}
	}
	return r, ok, err
}

// find is before in the file that is shown (ZODB: loadBefore in FileStorage.py).
func (s *Storage) find(oid filestorage.OID, tid filestorage.TID, buf []byte) (r revision, ok bool, err error) {
	if r.file, r.pos, err = s.current(oid); err != nil {
		if v, _ := s.view(); tid-1 < v.packed { // tid-1 is what the client knew. It repeats its transaction
			err = nil
		}
		return r, false, err
	}
	for pos := r.pos; ; {
		rec, data, err := read(r.file, oid, pos, buf)
		if err != nil {
			return r, false, err
		}
		if rec.TID >= tid {
			if r.to, pos = rec.TID, int64(rec.Prev); pos == 0 {
				return r, false, nil
			}
			continue
		}
		r.from = rec.TID
		r.content, err = resolve(r.file, rec, data, buf)
		return r, err == nil, err
	}
}

// read reads the record of an object, with its own data if that is small.
func read(file *filestorage.File, oid filestorage.OID, pos int64, buf []byte) (rec filestorage.Record, data []byte,
	err error) {
	if rec, data, err = file.ReadSmallRecord(pos, buf, maxHeld); err == nil && rec.OID != oid {
		err = fmt.Errorf("%s: the record at %d is of %s, not of %s", file.Name(), pos, rec.OID, oid)
	}
	return rec, data, err
}

// resolve returns the data of a record, also if it is that of an older one.
func resolve(file *filestorage.File, rec filestorage.Record, data, buf []byte) (c content, err error) {
	for oid := rec.OID; rec.DataLen == 0; {
		if rec.Back == 0 { // the object was deleted, or its creation undone
			return c, posKeyError(oid)
		}
		if rec, data, err = file.ReadSmallRecord(int64(rec.Back), buf, maxHeld); err != nil {
			return c, err
		}
	}
	if c.data = data; rec.DataLen > maxHeld {
		c.large, err = streamedData(file, rec)
	}
	return c, err
}

// at returns the data that a transaction gave to an object (ZODB: loadSerial in FileStorage.py).
func (s *Storage) at(oid filestorage.OID, tid filestorage.TID) (none content, err error) {
	file, pos, err := s.current(oid)
	for err == nil {
		rec, data, rerr := read(file, oid, pos, nil)
		switch pos = int64(rec.Prev); {
		case rerr != nil:
			return none, rerr
		case rec.TID == tid:
			return resolve(file, rec, data, nil)
		case rec.TID < tid || pos == 0:
			return none, posKeyError(oid)
		}
	}
	return none, err
}
