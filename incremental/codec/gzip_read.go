package codec

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/gzip"

	"zodbrepl/incremental/internal/inflate"
	"zodbrepl/internal/streams"
)

const (
	memberHeader  = memberField + 4
	memberTrailer = 8                                // CRC-32 and raw size
	minStored     = memberHeader + 2 + memberTrailer // with the shortest deflate data
	maxStored     = MemberSize + 64<<10              // deflate makes nothing larger than this of memberSize bytes
	gzipReadJobs  = 6                                // bounds the memory to about 4 MiB each
	fieldPrefix   = "\x08\x00ZR\x04\x00"             // XLEN, the subfield's name and its length
	gzipPrefix    = "\x1f\x8b\x08\x04"               // deflate, FEXTRA and no other flag
	fieldAt       = memberField - len(fieldPrefix)   // offset of fieldPrefix
)

// NewReader decodes the members that name their stored size at the same time.
//
// A named size is only a guess where the next member begins. It is confirmed when the member ends there. From the
// first member that does not, or that names no size, one plain gzip reader reads the rest. So the bytes and the errors
// are the plain reader's, whatever the stream holds.
func (Gzip) NewReader(r io.Reader, n int) (Reader, error) {
	p := pieceReader{raws: members, read: readMember, decode: unpackMember, plain: restOfGzip}
	g := p.start(r, Jobs(n, gzipReadJobs))
	if nextStored(g.br) > 0 {
		return g, nil
	}
	// As the plain reader does, report a bad first header at once.
	switch g.next(); g.err {
	case nil:
		return g, nil
	case io.EOF:
		return nil, fmt.Errorf("the gzip file is empty")
	default:
		return nil, g.err
	}
}

// restOfGzip reads the rest. Its error is io.EOF where a member could have begun: that is the end.
func restOfGzip(br *bufio.Reader) (io.Reader, error) {
	if _, err := br.Peek(1); err != nil { // most often the end, for which no reader need be made
		return nil, err
	}
	z, err := gzip.NewReader(br)
	if err != nil {
		return nil, err
	}
	return z, nil
}

// nextStored returns the stored size that the next member claims, 0 when it claims none that can be true.
func nextStored(br *bufio.Reader) int {
	b, _ := br.Peek(memberHeader) // an error comes again, see stickyReader
	if len(b) < memberHeader || string(b[:len(gzipPrefix)]) != gzipPrefix ||
		string(b[fieldAt:memberField]) != fieldPrefix {
		return 0
	}
	n := binary.LittleEndian.Uint32(b[memberField:])
	if n < minStored || n > maxStored {
		return 0
	}
	return int(n)
}

// errNotAsClaimed marks a member that the plain reader must read, which reports the fault of the member if
// anything is.
var errNotAsClaimed = errors.New("not one member of the size that it claims")

func readMember(br *bufio.Reader, stored *bytes.Buffer) error {
	n := nextStored(br)
	if n == 0 {
		return errNotAsClaimed
	}
	// The buffer grows with the bytes read, not with the named size. An error is returned again, see stickyReader.
	stored.ReadFrom(io.LimitReader(br, int64(n)))
	return nil
}

var inflaters = streams.Pool[*inflate.Decoder]{Make: func() *inflate.Decoder { return new(inflate.Decoder) }}

// unpackMember fails unless u.stored is one member, right, complete, of at most MemberSize raw bytes, and ends where
// u.stored does. readMember has checked all of its header but the time and two bytes that mean nothing.
func unpackMember(u *unpacking) error {
	stored := u.stored.Bytes()
	if len(stored) < minStored {
		return errNotAsClaimed
	}
	trailer := len(stored) - memberTrailer
	d := inflaters.Get()
	defer inflaters.Put(d)
	// The decoder is faster when it may read beyond the stream.
	n, read, ok := d.Decode(u.raw[:MemberSize], stored[memberHeader:])
	u.raw = u.raw[:n]
	if !ok || memberHeader+read != trailer ||
		binary.LittleEndian.Uint32(stored[trailer:]) != crc32.ChecksumIEEE(u.raw) ||
		binary.LittleEndian.Uint32(stored[trailer+4:]) != uint32(n) {
		return errNotAsClaimed
	}
	return nil
}
