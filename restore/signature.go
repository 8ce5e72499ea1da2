package restore

import (
	"crypto/sha256"
	"encoding/binary"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/durable"
)

// A recovery signs its result in the modification time: the fraction of the second is derived from the size and the
// last tid. Any later write sets another time, so a signed file has no commit but those that came from a backup. A
// server that only opens the file leaves the signature. A lost signature costs no data: the file is then treated like
// any other Data.fs.

// signature returns the fraction of a second that signs a file. It is whole microseconds, and never zero, which every
// file has on a file system that stores whole seconds.
func signature(size int64, last filestorage.TID) time.Duration {
	const fractions = 999_999
	end := binary.BigEndian.AppendUint64(nil, uint64(size))
	end = binary.BigEndian.AppendUint64(end, uint64(last))
	sum := sha256.Sum256(end)
	return time.Duration(1+binary.BigEndian.Uint64(sum[:])%fractions) * time.Microsecond
}

// isSigned reports whether a file is known to be the unchanged result of a recovery.
func isSigned(f *filestorage.File) bool {
	size, last := endOfFile(f)
	fi, err := os.Lstat(f.Name())
	return err == nil && last != 0 && time.Duration(fi.ModTime().Nanosecond()) == signature(size, last)
}

// sign signs the complete result at a path, unless it has damage. Its time goes back by less than a second. A failure
// fails no recovery: only the owner of a file may set its time.
func (r *recovery) sign(path string, ext filestorage.Extent) {
	if r.inherited() != nil {
		return
	}
	if err := setFraction(path, signature(ext.End, ext.Last)); err != nil {
		r.Log.Info("cannot set the modification time by which a later recovery recognises this one", "data", r.Output,
			"err", err)
	}
}

// setFraction sets the modification time of a file back to the last time with that fraction of a second.
func setFraction(path string, fraction time.Duration) error {
	f, err := durable.Open(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}

	signed := fi.ModTime().Add(-fraction).Truncate(time.Second).Add(fraction)
	accessed, modified := unix.NsecToTimeval(time.Now().UnixNano()), unix.NsecToTimeval(signed.UnixNano())
	return unix.Futimes(int(f.Fd()), []unix.Timeval{accessed, modified})
}
