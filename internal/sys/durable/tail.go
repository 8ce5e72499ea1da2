package durable

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
	fi, err := f.Stat()
	if err != nil {
		return "", err
	}
	size := max(0, fi.Size()-from)
	return kept, Write(kept, path, func(w io.Writer) error { // the caller destroys the original: two reads must agree
		first, second := sha256.New(), sha256.New()
		for _, to := range []io.Writer{io.MultiWriter(w, first), second} {
			if _, err := io.CopyN(to, io.NewSectionReader(f, from, size), size); err != nil {
				return fmt.Errorf("saving the end of %s: %w", path, err)
			}
		}
		if !bytes.Equal(first.Sum(nil), second.Sum(nil)) {
			return fmt.Errorf("saving the end of %s: two reads returned different bytes", path)
		}
		return nil
	})
}
