package continuity

import (
	"crypto/sha256"
	"encoding/binary"
	"os"
	"time"

	"zodbrepl/filestorage"
)

// A recovery signs its result in the modification time: the fraction of the second is derived from the size and the
// last tid. Any later write sets another time, so a signed file has no commit but those that came from a backup. A
// server that only opens the file leaves the signature. A lost signature costs no data: the file is then treated like
// any other Data.fs.

// Signature returns the fraction of a second that signs a file. It is whole microseconds, and never zero, which every
// file has on a file system that stores whole seconds.
func Signature(size int64, last filestorage.TID) time.Duration {
	const fractions = 999_999
	end := binary.BigEndian.AppendUint64(nil, uint64(size))
	end = binary.BigEndian.AppendUint64(end, uint64(last))
	sum := sha256.Sum256(end)
	return time.Duration(1+binary.BigEndian.Uint64(sum[:])%fractions) * time.Microsecond
}

// IsSigned reports whether a file is known to be the unchanged result of a recovery.
func IsSigned(f *filestorage.File) bool {
	size, _ := f.Size()
	last, ok, err := f.LastBefore(size)
	if err != nil || !ok {
		return false
	}
	fi, err := os.Lstat(f.Name())
	return err == nil && time.Duration(fi.ModTime().Nanosecond()) == Signature(size, last.TID)
}
