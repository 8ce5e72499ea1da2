package continuity

import (
	"cmp"
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
)

// A pack leaves no mark of its own time. So the transactions that are missing after the last marked one were garbage
// altogether, or the packed file has lost its end: ZODB does not sync it. The objects that remain show which.

// noteGarbage notes a record of a transaction that is missing after the last mark.
func (s *surveyor) noteGarbage(r filestorage.Record) {
	if r.DataLen == 0 && r.Back == 0 {
		r.TID = 0 // it is deleted, whatever refers to it
	}
	s.garbage.Set(r.OID, int64(r.TID))
}

// findReachable sets Lost if one of those objects is the root, or a marked one refers to it. Hardly any pack has such
// objects; then it parses the marked records.
func (s *surveyor) findReachable(ctx context.Context) error {
	if s.garbage.Len() == 0 || s.Lost != 0 {
		return nil
	}
	moved := func(int64, int64) { s.c.Moved() }
	found, err := objects.Check(ctx, s.c.File, s.last.End(), objects.Options{Progress: moved})
	if err != nil {
		return err
	}
	for oid := range found.MissingOIDs.All() {
		if tid, _ := s.garbage.Get(oid); tid != 0 {
			s.Lost = min(cmp.Or(s.Lost, filestorage.TID(tid)), filestorage.TID(tid))
		}
	}
	return nil
}
