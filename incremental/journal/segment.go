package journal

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
)

// MaxSegment is the most bytes in a segment: a file with whole frames of a journal, in a repository that cannot
// append. The largest frame fits, also after the header.
const MaxSegment = 4 << 20

// offsetDigits is the length of a segment's own name.
const offsetDigits = 12

// AsideExt, after the name of a journal in segments, names the file that takes this journal out of the history.
const AsideExt = ".aside"

// CutAside returns the name of the journal that a file takes out of the history, and whether it is such a file.
func CutAside(name string) (string, bool) { return strings.CutSuffix(name, AsideExt) }

// SegmentName returns the name of the segment that begins at an offset of the journal after an entry.
func SegmentName(entry history.Name, offset int64) string {
	return fmt.Sprintf("%s/%0*d", Name(entry), offsetDigits, offset)
}

// ParseOffset returns the offset in the last element of a segment's name.
func ParseOffset(base string) (offset int64, ok bool) {
	n, err := strconv.ParseUint(base, 10, 63)
	return int64(n), err == nil && len(base) == offsetDigits
}

// Offsets returns the offsets of the segments in a listing, in its order.
func Offsets(files []fs.DirEntry) (offsets []int64) {
	for _, f := range files {
		if at, ok := ParseOffset(f.Name()); ok {
			offsets = append(offsets, at)
		}
	}
	return offsets
}

// FirstSegment returns the length of the longest segment with which b begins, and its last transaction. b has the
// bytes of an Encoder from the offset at on, which is 0 or that of a frame. Nothing is verified.
func FirstSegment(b []byte, at int64) (n int, last filestorage.TID) {
	b = b[:min(len(b), MaxSegment)]
	if at == 0 {
		if n = HeaderBytes; len(b) < n {
			return 0, 0
		}
	}
	for rest := b[n:]; len(rest) >= headSize; rest = b[n:] {
		blobs, payload := binary.BigEndian.Uint32(rest[24:]), binary.BigEndian.Uint32(rest[28:])
		size := headSize + int64(blobs)*blobSize + int64(payload) + hashSize
		if size > int64(len(rest)) {
			break
		}
		n, last = n+int(size), filestorage.TID(binary.BigEndian.Uint64(rest[16:]))
	}
	return n, last
}

// LastInSegment returns the last transaction of a segment. ok is false unless the hashes of all its frames continue
// the segment before.
func LastInSegment(before, segment []byte) (last filestorage.TID, ok bool) {
	if len(before) < hashSize || len(segment) < headSize {
		return 0, false
	}
	d := Decoder{sum: [hashSize]byte(before[len(before)-hashSize:]), end: int64(binary.BigEndian.Uint64(segment))}
	for len(segment) > 0 {
		f, n, err := d.frame(segment)
		if err != nil || n == 0 {
			return 0, false
		}
		last, segment = f.Last, segment[n:]
	}
	return last, true
}
