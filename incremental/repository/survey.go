package repository

import (
	"iter"

	"zodbrepl/filestorage"
)

// Fate is what has become of a transaction in a later state of its Data.fs.
type Fate int

// The fates.
const (
	Kept     Fate = iota
	Packable      // it is missing where a pack may have removed it: see Survey.IsOutdated
	Lost          // it is missing, or has lost records, where a pack keeps everything
)

// Survey finds the transactions of an earlier state in a Data.fs. It reads the headers of that file once, and its
// memory is constant.
//
// A pack marks the transactions that it keeps up to its time, and keeps every later one whole. That time lies before
// the first transaction without a mark.
type Survey struct {
	next   func() (filestorage.Transaction, error, bool)
	stop   func()
	at     filestorage.Transaction // the first that was not passed
	more   bool                    // there is one
	err    error
	packed bool            // the file begins with a mark, and no transaction before at is without one
	mark   filestorage.TID // the last of those
}

// NewSurvey begins a Survey of f. Close it.
func NewSurvey(f *filestorage.File) *Survey {
	s := &Survey{}
	s.next, s.stop = iter.Pull2(f.Transactions(filestorage.MagicSize))
	s.at, s.err, s.more = s.next()
	s.packed = s.more && s.at.Status == filestorage.StatusPacked
	return s
}

// Close ends the Survey.
func (s *Survey) Close() { s.stop() }

func (s *Survey) pass() {
	if s.packed = s.packed && s.at.Status == filestorage.StatusPacked; s.packed {
		s.mark = s.at.TID
	}
	s.at, s.err, s.more = s.next()
}

// Find returns the fate of the next transaction of the earlier state.
func (s *Survey) Find(t filestorage.TxnHeader) (Fate, error) {
	for s.more && s.err == nil && s.at.TID < t.TID {
		s.pass()
	}
	switch {
	case s.err != nil:
		return Kept, s.err
	case s.more && s.at.TID == t.TID:
		// fsrecover -p marks a transaction of which it has kept the first records.
		cut := !s.packed && s.at.Status == filestorage.StatusPacked && s.at.Length < t.Length
		if s.pass(); cut {
			return Lost, nil
		}
		return Kept, nil
	case s.packed:
		return Packable, nil
	}
	return Lost, nil
}

// IsOutdated reports whether an object of the transaction that was last found Packable has an older revision as its
// current one. A pack removes a revision only when a newer one remains, or none at all. index is that of the file.
func (s *Survey) IsOutdated(oid filestorage.OID, index *filestorage.Index) bool {
	pos, ok := index.Get(oid)
	return ok && (!s.more || pos < s.at.Pos)
}

// Mark returns the last transaction that a pack has marked, 0 for none. Find cannot be called after it.
func (s *Survey) Mark() (filestorage.TID, error) {
	for s.more && s.err == nil && s.packed {
		s.pass()
	}
	return s.mark, s.err
}
