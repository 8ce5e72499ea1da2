package durable

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
)

// KeepTail saves the bytes of the open file f from an offset on, and returns where: beside its path, with the first
// free extension .trN. FileStorage does the same with what it truncates.
func KeepTail(f *os.File, path string, from int64) (kept string, err error) {
	for n := 0; err == nil; n++ {
		kept = fmt.Sprintf("%s.tr%d", path, n)
		_, err = os.Lstat(kept)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	return kept, Write(kept, path, func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(f, from, math.MaxInt64-from))
		return err
	})
}
