package filestorage

import (
	"errors"
	"io"
	"math"

	"zodbrepl/internal/fault"
)

// endChecked is a Reader that reports the end of the file only where the size confirms it. A failing mount may end a
// read early. That would pass for damage, or for a commit in progress, and hide the commits after it.
type endChecked struct{ Reader }

// endTries is how many reads in a row may end too early. One does if the server aborts a transaction just before it,
// and begins another just after.
const endTries = 20

func (r endChecked) ReadAt(p []byte, off int64) (int, error) {
	size := int64(math.MaxInt64)
	for try := 1; ; try++ {
		// Each try reads all bytes: the server may have replaced an aborted transaction.
		n, err := r.Reader.ReadAt(p, off)
		if n == len(p) || !errors.Is(err, io.EOF) {
			return n, err
		}
		now, sizeErr := r.Size()
		size = min(size, now) // the read need not have what the server appends meanwhile
		switch end := off + int64(n); {
		case sizeErr != nil:
			return n, sizeErr
		case size <= end:
			return n, err
		case try == endTries:
			return n, fault.New(nil, "the file has %d bytes, but reading ends after %d", size, end).
				Remedy("check the disk or the mount, then run the command again")
		}
	}
}
