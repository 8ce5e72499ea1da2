package segments

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
)

// A plain segment has bytes of the journal, and nothing else. With a Sealer it is, in big-endian numbers:
//
//	offset  size
//	0       8     "zrsegm1\n", with the format of the journal
//	8       8     how many bytes of the journal it has
//	16      8     tid of their last transaction
//	24      32    their SHA-256
//	56            these bytes, sealed
const (
	magic      = "zrsegm" + string('0'+journal.Format) + "\n"
	anyMagic   = "zrsegm%d\n"
	headerSize = 56
	// maxStored leaves room for the header, and for what a Sealer adds.
	maxStored = journal.MaxSegment + 64<<10
)

// segment is a stored one, as far as every key reads it.
type segment struct {
	name    string
	length  int64
	sum     [sha256.Size]byte
	last    filestorage.TID // only with a Sealer
	payload []byte
}

// begins reports whether content begins with the bytes of the segment.
func (s segment) begins(content []byte) bool {
	return s.length <= int64(len(content)) && sha256.Sum256(content[:s.length]) == s.sum
}

func (p *place) encode(content []byte, last filestorage.TID) ([]byte, error) {
	if p.sealer == nil {
		return content, nil
	}
	sealed, err := p.sealer.Seal(content)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(content)
	header := binary.BigEndian.AppendUint64([]byte(magic), uint64(len(content)))
	return slices.Concat(binary.BigEndian.AppendUint64(header, uint64(last)), sum[:], sealed), nil
}

// fetch reads the segment at an offset. Its length is never 0.
func (p *place) fetch(ctx context.Context, of history.Name, at int64) (segment, error) {
	s := segment{name: journal.SegmentName(of, at)}
	b, err := backend.ReadSmall(ctx, p.Place, s.name, maxStored)
	switch {
	case err != nil:
		return s, err
	case p.sealer == nil:
		s.length, s.sum, s.payload = int64(len(b)), sha256.Sum256(b), b
	case len(b) >= headerSize && string(b[:len(magic)]) == magic:
		s.length, s.last = int64(binary.BigEndian.Uint64(b[8:])), filestorage.TID(binary.BigEndian.Uint64(b[16:]))
		s.sum, s.payload = [sha256.Size]byte(b[24:]), b[headerSize:]
	default:
		var format int
		if _, err := fmt.Sscanf(string(b[:min(len(b), 16)]), anyMagic, &format); err == nil &&
			format > journal.Format {
			return s, fault.Later(nil, backend.PathOf(p, s.name), format, journal.Format)
		}
		return s, p.damaged(s.name, "has no header")
	}
	if s.length <= 0 || s.length > journal.MaxSegment {
		return s, p.damaged(s.name, fmt.Sprintf("has %d bytes", s.length))
	}
	return s, nil
}

func (p *place) isSealed() bool { return p.sealer != nil && !p.sealer.CanRecover() }

// read returns the bytes of the journal in the segment at an offset.
func (p *place) read(ctx context.Context, of history.Name, at int64) ([]byte, error) {
	s, err := p.fetch(ctx, of, at)
	switch {
	case err != nil:
		return nil, err
	case p.sealer == nil:
		return s.payload, nil
	case p.isSealed():
		return nil, (&backend.SealedError{Last: s.last}).Of(backend.PathOf(p, journal.Name(of)))
	}
	b, err := p.sealer.Unseal(s.payload)
	if err != nil || int64(len(b)) != s.length || !s.begins(b) {
		return nil, p.damaged(s.name, "does not have the content that its header records").Because(err)
	}
	return b, nil
}

func (p *place) damaged(name, how string) *fault.Error {
	return fault.New(fault.Corrupt, "the journal segment %s %s", backend.PathOf(p, name), how).
		Remedy("if the master is running, wait for its next increment, which replaces the journal\n" +
			"if the master is lost, use another copy of the repository")
}
