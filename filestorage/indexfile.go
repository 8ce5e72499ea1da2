package filestorage

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/sys/durable"
)

// An index file, Data.fs.index, is a run of pickles (ZODB: fsIndex.save, since 3.10):
//
//	+----------+--------+--------+-- ... --+------+
//	| position | bucket | bucket |         | None |
//	+----------+--------+--------+-- ... --+------+
//
//	position  80 03 <int> .                all transactions before this position are indexed
//	bucket    80 03                        one for each 6 bytes that oids begin with, in order
//	            C 06 <6 bytes>             the first 6 bytes of the bucket's oids
//	            C <length> <entries>       1 byte of length; from 256 on B and 4 bytes, little-endian
//	            86 .                       a tuple of the two
//	None      80 03 N .
//
//	<int>      K and 1 byte, M and 2, J and 4 (little-endian), or 8a, 1 byte of length and as many bytes, signed
//	<entries>  n times the last 2 bytes of an oid, in order; then n times 6 bytes of its position, big-endian
//
// Python 2 and older ZODBs wrote other opcodes. ReadIndex refuses them: to read Data.fs instead takes 0.15 s a GiB.

const (
	oidsPerBucket = 1 << 16
	suffixSize    = 2
	prefixSize    = 6 // also of a position
	maxBucket     = oidsPerBucket * (suffixSize + prefixSize)
)

// ErrBadIndex is matched by errors about an index file that is damaged or in another form. Nothing is lost:
// File.ExtendIndex makes the index again from Data.fs.
var ErrBadIndex = errors.New("not a FileStorage index")

// WriteIndex writes the bytes that ZODB 6 writes for the index x at the position pos (ZODB: fsIndex.save). It fails
// when a position is not in 0 to 2^48-1 or when w fails; part may be written then.
func WriteIndex(w io.Writer, x *Index, pos int64) error {
	if pos < 0 || pos > maxLength {
		return fmt.Errorf("position %d does not fit into an index", pos)
	}
	bw := bufio.NewWriterSize(w, 256<<10)
	bw.Write(append(pickle.AppendInt([]byte{pickle.OpProto, 3}, pos), pickle.OpStop))

	var suffixes, positions, head []byte
	prefix := OID(0)
	flush := func() {
		if len(suffixes) == 0 {
			return
		}
		var b [8]byte
		binary.BigEndian.PutUint64(b[:], uint64(prefix)<<16)
		head = pickle.AppendBytesHeader(append(head[:0], pickle.OpProto, 3), prefixSize)
		head = append(head, b[:prefixSize]...)
		head = pickle.AppendBytesHeader(head, len(suffixes)+len(positions))
		bw.Write(head)
		bw.Write(suffixes)
		bw.Write(positions)
		bw.Write([]byte{pickle.OpTuple2, pickle.OpStop})
		suffixes, positions = suffixes[:0], positions[:0]
	}
	for oid, p := range x.All() {
		if p < 0 || p > maxLength {
			return fmt.Errorf("position %d of oid %s does not fit into an index", p, oid)
		}
		if oid>>16 != prefix {
			flush()
			prefix = oid >> 16
		}
		suffixes = append(suffixes, byte(oid>>8), byte(oid))
		var b [8]byte
		binary.BigEndian.PutUint64(b[:], uint64(p))
		positions = append(positions, b[2:]...)
	}
	flush()
	bw.Write([]byte{pickle.OpProto, 3, pickle.OpNone, pickle.OpStop})
	return bw.Flush() // reports the first error of the writes before
}

// ReadIndex reads an index file that ZODB 5.3 or later wrote in Python 3, and returns the index and the position at
// which it was saved. The name stands in errors. It fails with ErrBadIndex and the offset when the file is damaged or
// in another form, or when an object's position is not before the index's own.
//
// It takes the memory of the index, whatever lengths the file claims.
func ReadIndex(r io.Reader, name string) (*Index, int64, error) {
	p := indexReader{pickle.NewStreamReader(r, maxBucket)}
	pos := p.position(p.begin())
	p.expect(pickle.OpStop, "the position's pickle ends")
	x := &Index{}
	op := p.begin()
	for last := int64(-1); op != pickle.OpNone && p.Err() == nil; op = p.begin() {
		prefix := p.string(op)
		if len(prefix) != prefixSize {
			p.bad("the start of an oid has %d bytes, not %d", len(prefix), prefixSize)
			break
		}
		first := int64(be48(prefix))
		if first <= last {
			p.bad("oids are not in order")
		}
		last = first
		p.entries(x, OID(first)<<16, pos)
		p.expect(pickle.OpTuple2, "a bucket's tuple ends")
		p.expect(pickle.OpStop, "a bucket's pickle ends")
	}
	p.expect(pickle.OpStop, "the last pickle ends")
	if p.More() {
		p.bad("bytes after the end of the index")
	}
	err := p.Err()
	if errors.Is(err, pickle.ErrTruncated) {
		err = fmt.Errorf("the file is truncated: %w", ErrBadIndex)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("%s: at offset %d: %w", name, p.Offset(), err)
	}
	return x, pos, nil
}

// indexReader reads the parts of an index file. It refuses an opcode or a length before it reads on, so that an error
// has the offset of the fault.
type indexReader struct{ *pickle.Reader }

// bad fails with an ErrBadIndex about the bytes that were read last.
func (p indexReader) bad(format string, args ...any) {
	p.Fail(fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), ErrBadIndex))
}

// begin returns the first opcode of a pickle, after the protocol.
func (p indexReader) begin() byte {
	p.expect(pickle.OpProto, "a pickle begins")
	if v := pickle.Uint(p.Arg(pickle.OpProto)); v > 3 {
		p.bad("pickle protocol %d: FileStorage writes at most 3", v)
	}
	return p.Op()
}

// expect reads one opcode and refuses any but want, where the part of the index begins or ends.
func (p indexReader) expect(want byte, where string) {
	if op := p.Op(); op != want {
		p.bad("opcode %#02x where %s", op, where)
	}
}

// position returns the int that begins with the opcode op.
func (p indexReader) position(op byte) int64 {
	var size uint64
	switch op {
	case pickle.OpBinInt1, pickle.OpBinInt2, pickle.OpBinInt, pickle.OpLong1:
		size = p.Size(op)
	}
	if size == 0 || size > 8 {
		p.bad("no position: opcode %#02x, %d bytes", op, size)
		return 0
	}
	v := pickle.Uint(p.Take(size))
	if size > 2 && v>>(8*size-1) != 0 || v > maxLength { // from 4 bytes on it has a sign
		p.bad("the index was saved at an impossible position, %#x", v)
	}
	return int64(v)
}

// string returns the bytes that begin with the opcode op, valid until the next read.
func (p indexReader) string(op byte) []byte {
	if op != pickle.OpShortBinBytes && op != pickle.OpBinBytes {
		p.bad("opcode %#02x where bytes begin", op)
	}
	size := p.Size(op)
	if size > maxBucket {
		p.bad("a string of %d bytes, more than an index has", size)
	}
	return p.Take(size)
}

// entries adds the objects of one bucket to x, which was saved at the position saved.
func (p indexReader) entries(x *Index, prefix OID, saved int64) {
	b := p.string(p.Op())
	n := len(b) / (suffixSize + prefixSize)
	if n == 0 || len(b)%(suffixSize+prefixSize) != 0 {
		p.bad("a bucket of %d bytes", len(b))
	}
	last := -1
	for i := range n {
		suffix := int(be16(b[i*suffixSize:]))
		if suffix <= last {
			p.bad("oids are not in order")
		}
		last = suffix
		oid, at := prefix|OID(suffix), int64(be48(b[n*suffixSize+i*prefixSize:]))
		if at < MagicSize || at >= saved {
			p.bad("oid %s is at %d, but the index was saved at position %d", oid, at, saved)
		}
		x.Set(oid, at)
	}
}

func be48(b []byte) uint64 {
	return uint64(be16(b))<<32 | uint64(binary.BigEndian.Uint32(b[2:]))
}

// SaveIndex replaces the index file at path, the path of the Data.fs and ".index", by x at the position pos. A crash
// leaves the former file or the new one, whole. On failure the former file is unchanged and the temporary file
// removed. Hold the lock of the Data.fs.
func SaveIndex(path string, x *Index, pos int64) error {
	err := durable.Write(path, strings.TrimSuffix(path, ".index"), func(w io.Writer) error {
		return WriteIndex(w, x, pos)
	})
	if err != nil {
		return fmt.Errorf("saving the index %s: %w", path, err)
	}
	return nil
}
