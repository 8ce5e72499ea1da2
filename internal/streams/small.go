package streams

import (
	"io"
	"os"

	"zodbrepl/internal/fault"
)

// ReadSmall returns all that r holds. Above the limit it reads no further, and the error is fault.Corrupt with the
// name: whoever wrote the file decides neither about the memory nor about the time that reading it takes.
func ReadSmall(r io.Reader, name string, limit int64) ([]byte, error) {
	b, err := make([]byte, 0, 2<<10), error(nil) // most have fewer
	for limited := io.LimitReader(r, limit+1); err == nil && int64(len(b)) <= limit; {
		if len(b) == cap(b) {
			room := max(2*int64(cap(b)), sizeOf(r)) // append grows in smaller steps and leaves more garbage
			b = append(make([]byte, 0, min(room, limit)+1), b...)
		}
		var n int
		n, err = limited.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
	}
	err = unlessEOF(err)
	if err == nil && int64(len(b)) > limit {
		return nil, fault.New(fault.Corrupt, "%s: larger than %d bytes, the limit for this kind of file", name, limit).
			Remedy("find out which program wrote the file, then restore the file from its source")
	}
	return b, err
}

// sizeOf returns the size of a local file, and 0 if it is not known.
func sizeOf(r io.Reader) int64 {
	if f, ok := r.(*os.File); ok {
		if fi, err := f.Stat(); err == nil {
			return fi.Size()
		}
	}
	return 0
}
