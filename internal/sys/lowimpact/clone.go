package lowimpact

import (
	"os"

	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/kernel"
)

// Clone makes an empty file share the blocks of the first n bytes of another file. It returns how many bytes it
// shared: n rounded down to whole blocks, or 0 where the file system cannot share blocks (XFS and Btrfs can).
//
// It shares the bytes that are on the disk at the call. Later writes to either file do not change the other.
func Clone(to, from *os.File, n int64) int64 {
	block := diskspace.FormatOf(to).BlockSize
	if block <= 0 {
		return 0
	}
	n -= n % block
	if n <= 0 {
		return 0
	}
	if kernel.Clone(to, from, n) != nil {
		return 0
	}
	// The file system may have shared fewer bytes.
	if fi, err := to.Stat(); err != nil || fi.Size() != n {
		return 0
	}
	return n
}
