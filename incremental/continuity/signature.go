package continuity

import (
	"crypto/sha256"
	"encoding/binary"
	"os"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
)

// A recovery signs its result in the modification time: the fraction of the second is derived from the size, the last
// tid and the newest promotion. Any later write sets another time, so a signed file has no commit but those that came
// from a backup, and that were part of the history in that epoch. A server that only opens the file leaves the
// signature. A lost signature costs no data: the file is then treated like any other Data.fs.

// firstEpoch is the epoch of a signature without a promotion.
const firstEpoch = 1

// Signature returns the fraction of a second that signs a file. zeros led to the head of the log, if there is one. The
// fraction is whole microseconds, and never zero, which every file has on a file system that stores whole seconds.
func Signature(size int64, last filestorage.TID, zeros history.Zeros) time.Duration {
	signed := binary.BigEndian.AppendUint64(nil, uint64(size))
	signed = binary.BigEndian.AppendUint64(signed, uint64(last))
	if n := len(zeros); n > 0 && zeros[n-1].Kind == history.Promoted {
		promotion := zeros[n-1].Ref().SHA256
		signed = append(signed, promotion[:]...)
	}

	const fractions = 999_999
	sum := sha256.Sum256(signed)
	return time.Duration(1+binary.BigEndian.Uint64(sum[:])%fractions) * time.Microsecond
}

// SignedEpoch returns the epoch in which a file was recovered. isSigned is false unless the file is known to be the
// unchanged result of a recovery, with no promotion or one of zeros.
func SignedEpoch(f *filestorage.File, zeros history.Zeros) (epoch int, isSigned bool) {
	size, _ := f.Size()
	last, ok, err := f.LastBefore(size)
	if err != nil || !ok {
		return 0, false
	}
	fi, err := os.Lstat(f.Name())
	if err != nil {
		return 0, false
	}

	fraction := time.Duration(fi.ModTime().Nanosecond())
	for i, e := range slices.Backward(zeros) {
		if fraction == Signature(size, last.TID, zeros[:i+1]) {
			return e.Epoch, true
		}
	}
	return firstEpoch, fraction == Signature(size, last.TID, nil)
}
