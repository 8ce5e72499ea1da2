package filestorage

import (
	"encoding/binary"
	"fmt"
)

// A Data.fs (ZODB: FileStorage/format.py). All numbers are big-endian.
//
//	+-------+-------------+-------------+-- ... --+
//	| magic | transaction | transaction |         |
//	+-------+-------------+-------------+-- ... --+
//	0       4
//
// A transaction. Its length does not count the repeated length, from which a reader finds the start of the
// transaction backwards. Status: ' ' committed, 'p' packed, 'c' voted and not committed, 'u' undone.
//
//	+--------+--------+--------+-------+-------+-------+-------------+---------+--------+
//	| tid    | length | status | len u | len d | len e | user, descr.| data    | length |
//	| 8      | 8      | 1      | 2     | 2     | 2     | extension   | records | 8      |
//	+--------+--------+--------+-------+-------+-------+-------------+---------+--------+
//	0        8        16       17      19      21      23                      length   length + 8
//
// A data record. previous is the position of the object's record before this one, 0 for none. The version length is
// always 0 since ZODB 3.9. A record with length 0 holds a back pointer: the position of the record that holds the
// data. Back pointer 0 means that the object was deleted, or its creation undone.
//
//	+--------+--------+----------+-------------+---------+--------+---------------------+
//	| oid    | tid    | previous | position of | version | length | data, or            |
//	| 8      | 8      | 8        | transact., 8| len, 2  | 8      | back pointer, 8     |
//	+--------+--------+----------+-------------+---------+--------+---------------------+
//	0        8        16         24            32        34       42

const (
	// MagicSize is the position of the first transaction.
	MagicSize = 4
	// TxnHeaderSize is the size of a transaction header in bytes, without user, description and extension.
	TxnHeaderSize = 23
	// DataHeaderSize is the size of a data record's header in bytes, without data or back pointer.
	DataHeaderSize = 42

	trailerSize = 8 // the repeated length
	backSize    = 8 // a back pointer
)

// The status of a transaction.
const (
	StatusCommitted = ' '
	StatusPacked    = 'p' // committed, and before the time of the last pack
	StatusVoted     = 'c' // written, not committed: readers stop before it
	StatusUndone    = 'u' // by an old ZODB: readers skip its records
)

// TxnHeader is the fixed part of a transaction record.
type TxnHeader struct {
	TID    TID
	Length uint64 // of the transaction in bytes, without the repeated length
	Status byte

	UserLen, DescriptionLen, ExtensionLen uint16
}

// Decode reads the first TxnHeaderSize bytes of b. It panics when b is shorter.
func (h *TxnHeader) Decode(b []byte) {
	_ = b[TxnHeaderSize-1]
	h.TID = TID(be64(b))
	h.Length = be64(b[8:])
	h.Status = b[16]
	h.UserLen, h.DescriptionLen, h.ExtensionLen = be16(b[17:]), be16(b[19:]), be16(b[21:])
}

// Append appends the TxnHeaderSize bytes of the header to b.
func (h TxnHeader) Append(b []byte) []byte {
	b, _ = binary.Append(b, binary.BigEndian, h) // its fields are those of the file, in their order
	return b
}

// HeaderLen returns the number of bytes before the first data record.
func (h TxnHeader) HeaderLen() int64 {
	return TxnHeaderSize + int64(h.UserLen) + int64(h.DescriptionLen) + int64(h.ExtensionLen)
}

// RecordLen returns the bytes of the whole transaction, with the repeated length. Call Validate first: an unchecked
// Length may overflow it.
func (h TxnHeader) RecordLen() int64 { return int64(h.Length) + trailerSize }

// maxLength is the greatest valid length or position: FileStorage's index has 6 bytes for a position.
const maxLength = 1<<48 - 1

// validate checks the status, and that the length covers the header (ZODB: checkTxn in FileStorage/format.py). The
// caller checks the order of tids.
func (h TxnHeader) validate() error {
	switch h.Status {
	case StatusCommitted, StatusPacked, StatusUndone:
	case StatusVoted:
		return fmt.Errorf("the transaction was voted for but never committed (status 'c')")
	default:
		return fmt.Errorf("invalid transaction status %q", h.Status)
	}
	if h.Length > maxLength {
		return fmt.Errorf("transaction length %d is more than a Data.fs can hold", h.Length)
	}
	if int64(h.Length) < h.HeaderLen() {
		return fmt.Errorf("transaction length %d is less than its header, %d bytes", h.Length, h.HeaderLen())
	}
	return nil
}

// DataHeader is the fixed part of a data record and its back pointer.
type DataHeader struct {
	OID     OID
	TID     TID
	Prev    uint64 // position of the object's previous record, 0 for none
	TxnPos  uint64 // position of the transaction
	Version uint16 // length of the version's name, always 0
	DataLen uint64 // bytes of data; 0: a back pointer follows
	Back    uint64 // back pointer, when DataLen is 0; 0: the object is deleted
}

// decode reads the first DataHeaderSize bytes of b. It leaves Back unchanged, and panics when b is shorter.
func (h *DataHeader) decode(b []byte) {
	_ = b[DataHeaderSize-1]
	h.OID, h.TID = OID(be64(b)), TID(be64(b[8:]))
	h.Prev, h.TxnPos = be64(b[16:]), be64(b[24:])
	h.Version, h.DataLen = be16(b[32:]), be64(b[34:])
}

// Append appends the DataHeaderSize bytes of the header to b, then the back pointer when there is no data.
func (h DataHeader) Append(b []byte) []byte {
	b, _ = binary.Append(b, binary.BigEndian, h)
	if h.DataLen != 0 {
		b = b[:len(b)-backSize]
	}
	return b
}

// RecordLen returns the bytes of the whole data record. Call Validate first: an unchecked DataLen may overflow it.
func (h DataHeader) RecordLen() int64 {
	if h.DataLen == 0 {
		return DataHeaderSize + backSize
	}
	return DataHeaderSize + int64(h.DataLen)
}

// validate checks the data record at the position pos, in the transaction t at txnPos (ZODB: checkData in
// FileStorage/format.py). It checks the back pointer if Back is set.
func (h DataHeader) validate(pos, txnPos int64, t TxnHeader) error {
	switch {
	case h.Version != 0:
		return fmt.Errorf("data record of oid %s has a version, which no ZODB has written since 3.9", h.OID)
	case h.TxnPos != uint64(txnPos):
		return fmt.Errorf("data record of oid %s refers to the transaction at %d, but is in the transaction at %d",
			h.OID, h.TxnPos, txnPos)
	case h.DataLen > maxLength || pos+h.RecordLen() > txnPos+int64(t.Length):
		return fmt.Errorf("data record of oid %s, %d bytes of data, exceeds its transaction", h.OID, h.DataLen)
	case h.Prev >= uint64(pos):
		return fmt.Errorf("data record of oid %s has its previous record at %d, not before it", h.OID, h.Prev)
	case h.Back >= uint64(pos):
		return fmt.Errorf("data record of oid %s points back to %d, not before it", h.OID, h.Back)
	case h.Back != 0 && h.DataLen != 0:
		return fmt.Errorf("data record of oid %s has both data and a back pointer", h.OID)
	}
	return nil
}
