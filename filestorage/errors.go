package filestorage

import (
	"errors"
	"fmt"

	"zodbrepl/internal/fault"
)

// ErrNotFileStorage is matched by errors about a file that does not begin with a known magic.
var ErrNotFileStorage = errors.New("not a FileStorage file")

// ErrBeforePart is matched by errors about a position before the first transaction of a part. See NewPart.
var ErrBeforePart = errors.New("before the first transaction of this part of the Data.fs")

// CorruptError reports bytes that break the format. It is of the kind fault.Corrupt.
type CorruptError struct {
	File  string
	Pos   int64 // of the transaction or data record at fault
	TID   TID   // of its transaction; 0 when unknown
	Cause string
}

func (e *CorruptError) Error() string {
	if e.TID == 0 {
		return fmt.Sprintf("%s: corrupt at offset %d: %s", e.File, e.Pos, e.Cause)
	}
	return fmt.Sprintf("%s: corrupt at offset %d, transaction %s: %s", e.File, e.Pos, e.TID, e.Cause)
}

// Unwrap makes a CorruptError match fault.Corrupt.
func (e *CorruptError) Unwrap() error { return fault.Corrupt }

// ShrunkError reports a file that became shorter than the part already read. The bytes read may belong to no committed
// state.
type ShrunkError struct {
	File string
	Pos  int64 // up to which bytes were seen before
	Size int64 // of the file now
}

func (e *ShrunkError) Error() string {
	return fmt.Sprintf("%s: shrank while being read: it has %d bytes now and had %d before", e.File, e.Size, e.Pos)
}
