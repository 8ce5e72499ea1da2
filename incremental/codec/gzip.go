package codec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"time"

	"github.com/klauspost/compress/gzip"

	"zodbrepl/internal/streams"
)

// Gzip writes independent gzip members of at most memberSize raw bytes, so that they are made and read on all
// cores. Any gzip reads them as one stream, and any gzip stream is read.
//
//	member    header     10 bytes, flag FEXTRA
//	          XLEN        2        8
//	          subfield    2        'Z' 'R'
//	          its length  2        4
//	          stored size 4        of the whole member, little-endian: where the next one begins
//	          deflate data, CRC-32, raw size: as RFC 1952 has them
type Gzip struct{}

const (
	MemberSize  = 2 << 20
	gzipLevel   = 6
	memberField = 16 // offset of the stored size
	gzipJobs    = 8  // bounds the memory to about 5 MiB each; one stream of md5 is not faster
)

func (Gzip) Name() string            { return "gzip" }
func (Gzip) Suffix() string          { return "z" }
func (Gzip) Levels() (int, int, int) { return 1, 9, gzipLevel }

func (Gzip) NewWriter(w io.Writer, e Effort) io.WriteCloser {
	p := pieceWriter{raws: members, encode: func(raw []byte, out *bytes.Buffer) error {
		return compressMember(raw, out, cmp.Or(e.Level, gzipLevel))
	}}
	return p.start(w, Jobs(e.Jobs, gzipJobs))
}

var members = buffersOf(MemberSize)

var compressors [gzip.BestCompression + 1]streams.Pool[*gzip.Writer] // by level

func compressMember(raw []byte, out *bytes.Buffer, level int) error {
	z := compressors[level].Get()
	if z == nil {
		var err error
		if z, err = gzip.NewWriterLevel(nil, level); err != nil {
			return err
		}
	}
	defer compressors[level].Put(z)
	z.Reset(out)
	z.ModTime = time.Unix(0, 0) // "none"; the zero Time would become a date
	z.Extra = []byte{'Z', 'R', 4, 0, 0, 0, 0, 0}
	if _, err := z.Write(raw); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	binary.LittleEndian.PutUint32(out.Bytes()[memberField:], uint32(out.Len()))
	return nil
}
