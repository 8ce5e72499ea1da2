package repository

import (
	"cmp"
	"context"

	"zodbrepl/filestorage"
)

// RevisionSet has the newest known revision of some objects, in 32 bytes each. A pack never brings back an older
// revision, so a file that has one as the current revision has lost a commit. The zero value is empty.
type RevisionSet struct {
	tids filestorage.Index // in place of positions
}

// Add notes a record that is later than all that were added.
func (s *RevisionSet) Add(r filestorage.Record) { s.tids.Set(r.OID, int64(r.TID)) }

// Len returns the number of objects.
func (s *RevisionSet) Len() int { return s.tids.Len() }

// FirstLost returns the first revision in whose place a file has an older one, 0 for none. It reads the whole file,
// unless the set is empty.
//
// A pack keeps the revision that was current at its time, or none. So a commit after the marked transactions hides no
// loss, unless it is an undo, for which a pack keeps an older revision.
func (s *RevisionSet) FirstLost(ctx context.Context, f *filestorage.File) (lost filestorage.TID, _ error) {
	if s.Len() == 0 {
		return 0, nil
	}
	var current RevisionSet
	scan := filestorage.NewChecker(f.Name(), filestorage.MagicSize)
	scan.NoHeads = true
	var isMarked, isAfterMarks bool
	scan.OnTransaction = func(pos int64, t filestorage.TxnHeader) error {
		isAfterMarks = isAfterMarks || isMarked && t.Status != filestorage.StatusPacked
		isMarked = t.Status == filestorage.StatusPacked && (isMarked || pos == filestorage.MagicSize)
		return nil
	}
	scan.OnRecord = func(r filestorage.Record, _ []byte) error {
		if _, ok := s.tids.Get(r.OID); ok && (!isAfterMarks || r.Back != 0) {
			current.Add(r)
		}
		return nil
	}
	ext, err := f.LastCommit(ctx)
	if err == nil {
		err = f.Feed(ctx, scan, ext.End)
	}
	if err != nil {
		return 0, err
	}
	for oid, has := range current.tids.All() {
		had, _ := s.tids.Get(oid)
		if known := filestorage.TID(had); filestorage.TID(has) < known {
			lost = min(cmp.Or(lost, known), known)
		}
	}
	return lost, nil
}
