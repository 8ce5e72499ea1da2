package objects

import (
	"slices"

	"zodbrepl/filestorage"
)

// Visit receives a record and its data, which is valid until it returns. A record with a back pointer may have none.
// skipped matches ErrNotExamined if the data is too large to be passed.
type Visit func(r filestorage.Record, data []byte, skipped error) error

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
