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
// tid, the newest promotion and the newest rollback. Any later write sets another time, so a signed file has no commit
// but those that came from a backup, and that were part of the history after those events. A server that only opens
// the file leaves the signature. A lost signature costs no data: the file is then treated like any other Data.fs.

// firstEpoch is the epoch of a signature without a promotion.
const firstEpoch = 1

// Signed is what the signature of a file says of its recovery.
type Signed struct {
	Epoch    int
	Rollback history.Name // the newest that led to its chain; zero: none
}

// Signature returns the fraction of a second that signs a file. zeros led to the head of the log, if there is one. The
// fraction is whole microseconds, and never zero, which every file has on a file system that stores whole seconds.
func Signature(size int64, last filestorage.TID, zeros history.Zeros, rollback history.Name) time.Duration {
	signed := binary.BigEndian.AppendUint64(nil, uint64(size))
	signed = binary.BigEndian.AppendUint64(signed, uint64(last))
	if n := len(zeros); n > 0 && zeros[n-1].Kind == history.Promoted {
		promotion := zeros[n-1].Ref().SHA256
		signed = append(signed, promotion[:]...)
	}
	if rollback != (history.Name{}) {
		signed = append(signed, rollback.String()...)
	}

	const fractions = 999_999
	sum := sha256.Sum256(signed)
	return time.Duration(1+binary.BigEndian.Uint64(sum[:])%fractions) * time.Microsecond
}

// ReadSignature reports whether a file is known to be the unchanged result of a recovery: after no promotion or one of
// zeros, and after no rollback or the given one.
func ReadSignature(f *filestorage.File, zeros history.Zeros, rollback history.Name) (_ Signed, isSigned bool) {
	size, _ := f.Size()
	fi, err := os.Lstat(f.Name())
	if err != nil {
		return Signed{}, false
	}
	return signatureAt(f, size, fi.ModTime(), zeros, rollback)
}

// signatureAt is ReadSignature for the file as it was with a size and a time of modification.
func signatureAt(f *filestorage.File, size int64, modified time.Time, zeros history.Zeros,
	rollback history.Name) (_ Signed, isSigned bool) {
	last, ok, err := f.LastBefore(size)
	if err != nil || !ok {
		return Signed{}, false
	}

	fraction := time.Duration(modified.Nanosecond())
	for _, rollback := range []history.Name{rollback, {}} {
		for i, e := range slices.Backward(zeros) {
			if fraction == Signature(size, last.TID, zeros[:i+1], rollback) {
				return Signed{e.Epoch, rollback}, true
			}
		}
		if fraction == Signature(size, last.TID, nil, rollback) {
			return Signed{firstEpoch, rollback}, true
		}
	}
	return Signed{}, false
}
