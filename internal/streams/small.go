package streams

import (
	"io"

	"zodbrepl/internal/fault"
)

// ReadSmall returns all that r holds. Above the limit it reads no further, and the error is fault.Corrupt with the
// name: whoever wrote the file decides neither about the memory nor about the time that reading it takes.
func ReadSmall(r io.Reader, name string, limit int64) ([]byte, error) {
	b, err := make([]byte, 0, 2<<10), error(nil) // most have fewer
	for r = io.LimitReader(r, limit+1); err == nil; {
		if len(b) == cap(b) {
			b = append(make([]byte, 0, 2*cap(b)), b...) // append grows in smaller steps and leaves more garbage
		}
		var n int
		n, err = r.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
	}
	if err == io.EOF {
		err = nil
	}
	if err == nil && int64(len(b)) > limit {
		return nil, fault.New(fault.Corrupt, "%s: larger than %d bytes, the limit for this kind of file", name, limit).
			Remedy("find out which program wrote the file, then restore the file from its source")
	}
	return b, err
}
