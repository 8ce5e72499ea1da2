package graph

import (
	"context"
	"hash/crc32"

	"zodbrepl/filestorage"
)

// Identity recognizes an object in another file of its database. Within one file an oid is one object. But FileStorage
// gives an oid out again after a pack has removed its object, after a rollback, and on each side of a failover.
type Identity struct {
	// First is the oldest record of the object in its file. IsCreation reports that it had none before: no pack has
	// changed that transaction.
	First      filestorage.TID
	IsCreation bool
	// UID and Class are checksums. They count only where the records decide nothing. UID is 0 if the object has none.
	UID   uint32
	Class uint16
}

// Likeness is what is known of two objects with one oid, each in another file.
type Likeness int

// The degrees of Likeness.
const (
	Other Likeness = iota
	Alike          // the files have no record of the oid in common, there is no UID, and the class is the same
	Same
)

// Identity returns the identity of an object, of which x is any state in this file. It reads the header of each of
// its records.
func (v View) Identity(x Value) Identity {
	id, _ := v.identify(x, 0)
	return id
}

// Compare returns what an object of this file has to do with the one that another file has under its oid, and its own
// identity.
func (v View) Compare(x Value, other Identity) (Likeness, Identity) {
	own, hasRecord := v.identify(x, other.First)
	switch {
	case hasRecord || x.in.OID == 0:
		return Same, own
	case other.IsCreation && own.First < other.First, own.IsCreation && other.First < own.First:
		return Other, own // one of them is older than the creation of the other
	case own.UID != 0 && own.UID == other.UID:
		return Same, own
	case own.UID != 0 && other.UID != 0, own.Class != other.Class:
		return Other, own
	case other.First < own.First: // the other had the oid already, so it has not got it from this one
		return Same, own
	}
	return Alike, own
}

// IsSame reports whether an object of this file is the one that a later file has under its oid. An object that is only
// Alike is another if it is garbage in this view, because a pack frees its oid then. To know that, IsSame follows all
// references.
func (v View) IsSame(ctx context.Context, x Value, later Identity) (bool, error) {
	likeness, _ := v.Compare(x, later)
	if likeness != Alike {
		return likeness == Same, nil
	}

	m, err := v.mapAnyIndex(ctx, func() MapOptions { return MapOptions{NoItems: true} })
	if err != nil {
		return false, err
	}
	return m.HasUnread || m.Roles[m.Slot(x.in.OID)] >= Part, nil
}

// identify returns the identity of an object, and whether the file has a record of it in a transaction. It stops at
// a damaged header.
func (v View) identify(x Value, tid filestorage.TID) (id Identity, hasRecord bool) {
	id.Class = uint16(crc32.ChecksumIEEE([]byte(x.Class())))
	id.UID = crc32.ChecksumIEEE([]byte(x.UID()))

	oldest := x.Record()
	for pos := v.Indexed(oldest.OID); pos != 0; {
		var err error
		r := x.Record()
		if pos != r.Pos {
			r, _, err = v.read(pos, 0)
		}
		if err != nil || r.OID != oldest.OID || int64(r.Prev) >= pos {
			break
		}

		hasRecord = hasRecord || r.TID == tid
		if r.Pos < oldest.Pos {
			oldest = r
		}
		pos = int64(r.Prev)
	}

	id.First = oldest.TID
	id.IsCreation = oldest.Prev == 0 && v.isUnpacked(int64(oldest.TxnPos))
	return id, hasRecord
}

// isUnpacked reports whether the transaction at a position is known to be as it was committed. A pack changes only the
// beginning of a file, so most calls need no read.
func (s *store) isUnpacked(pos int64) bool {
	if pos <= s.lastPacked {
		return false
	}
	if s.firstUnpacked != 0 && pos >= s.firstUnpacked {
		return true
	}

	t, err := s.file.TransactionAt(pos)
	if err != nil {
		return false
	}
	if t.Status == filestorage.StatusPacked {
		s.lastPacked = pos
		return false
	}
	s.firstUnpacked = pos
	return true
}
