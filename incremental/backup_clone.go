package incremental

import (
	"io"
	"os"

	"zodbrepl/incremental/codec"
	"zodbrepl/internal/continuity"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/gentle"
)

// share prepares the file f for the raw bytes from start to end, and returns where to read them and where to write
// them, stored.
//
// A plain full shares its blocks with Data.fs, where the file system can do that: it takes no room and no writing.
// Its bytes are read from the new file then, not from Data.fs, so that what is hashed and checked is what is
// stored. A delta begins between two blocks and cannot share any; and to let the kernel copy (copy_file_range)
// saves nothing, since every byte is read for its hash.
func (b *backup) share(f *os.File, start, end int64) (raw io.ReadCloser, stored *gentle.Writer, err error) {
	g := gentle.Open(f)
	if start != 0 || b.codec != (codec.None{}) || b.likeness == continuity.Altered {
		return io.NopCloser(b.data.Section(start, end)), g.Writer(), nil
	}
	n := gentle.Clone(f, b.file, end)
	if n == 0 {
		return io.NopCloser(b.data.Section(0, end)), g.Writer(), f.Truncate(0)
	}
	shared, err := durable.Open(f.Name(), os.O_RDONLY, 0)
	if err != nil {
		return nil, nil, b.unwritable(err)
	}
	raw = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.NewSectionReader(gentle.Open(shared), 0, n), b.data.Section(n, end)), shared}
	return raw, g.WriterAfter(n), nil
}
