package journal

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/strictjson"
)

// Format is the format of the journals that this program reads and writes.
const Format = 1

const (
	magic      = "zrjrnl" + string('0'+Format) + "\n"
	anyMagic   = "zrjrnl%d\n"
	headerSize = 512 // with magic
	hashSize   = sha256.Size
	checkAt    = 33 // offset of the check in the head of a frame
	headSize   = 37 // of a frame, without blobs, payload and hash
	blobSize   = 56 // of a blob in a frame
	nextSize   = 44 // of the payload that names the next journal
	// MaxFrame is the most bytes of Data.fs in a frame. What is committed at once and has more needs an increment.
	MaxFrame = 1 << 20
	// worthPacking is the size from which on a payload is compressed, in bytes.
	worthPacking = 256
)

// HeaderBytes is the size of a journal without frames. So many bytes show its format.
const HeaderBytes = headerSize + hashSize

// Dir is the directory of a repository that holds the journals. Usually there is one.
const Dir = "journal"

// Name returns the name of the journal behind an entry within a repository.
func Name(entry history.Name) string { return Dir + "/" + entry.String() }

// Header says what a journal continues.
type Header struct {
	Lineage string      `json:"lineage"`
	Entry   history.Ref `json:"entry"` // the last of the log when the journal was begun
	// Boundary is where the newest increment up to Entry ends, and the first frame begins.
	Boundary history.Boundary `json:"boundary"`
}

// Frame has whole transactions, or only Next.
type Frame struct {
	Start, End int64 // positions in Data.fs
	Last       filestorage.TID
	Raw        []byte      // the bytes of Data.fs between them
	Blobs      []blob.Blob // that the transactions name, as the store of the repository has them
	// Next is set in the last frame of a journal: the commits continue in that behind this entry.
	Next history.Ref
}

// Encoder writes a journal. It only returns bytes: the caller puts them behind one another.
type Encoder struct{ sum [hashSize]byte }

// Begin returns an Encoder and the first bytes of a journal.
func Begin(h Header) (*Encoder, []byte, error) {
	doc, err := json.Marshal(h)
	if err != nil {
		return nil, nil, err
	}
	b := append([]byte(magic), doc...)
	if len(b) > headerSize {
		return nil, nil, fmt.Errorf("the header of a journal has %d bytes", len(b))
	}
	b = append(b, bytes.Repeat([]byte(" "), headerSize-len(b))...)
	e := &Encoder{sum: sha256.Sum256(b)}
	return e, append(b, e.sum[:]...), nil
}

var packer = sync.OnceValue(func() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		panic(err) // only wrong options are an error
	}
	return e
})

// Append appends a frame to b.
func (e *Encoder) Append(b []byte, f Frame) []byte {
	payload, packed := f.Raw, byte(0)
	if f.Next != (history.Ref{}) {
		payload = binary.BigEndian.AppendUint32(nil, uint32(f.Next.Epoch))
		payload = binary.BigEndian.AppendUint64(payload, uint64(f.Next.Number))
		payload = append(payload, f.Next.SHA256[:]...)
	}
	if len(f.Raw) >= worthPacking {
		if p := packer().EncodeAll(f.Raw, nil); len(p) < len(f.Raw) {
			payload, packed = p, 1
		}
	}
	at := len(b)
	b = binary.BigEndian.AppendUint64(b, uint64(f.Start))
	b = binary.BigEndian.AppendUint64(b, uint64(f.End))
	b = binary.BigEndian.AppendUint64(b, uint64(f.Last))
	b = binary.BigEndian.AppendUint32(b, uint32(len(f.Blobs)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	b = append(b, packed)
	check := chain(e.sum, b[at:])
	b = append(b, check[:headSize-checkAt]...)
	for _, named := range f.Blobs {
		b = binary.BigEndian.AppendUint64(b, uint64(named.OID))
		b = binary.BigEndian.AppendUint64(b, uint64(named.TID))
		b = binary.BigEndian.AppendUint64(b, uint64(named.Size))
		b = append(b, named.SHA256[:]...)
	}
	b = append(b, payload...)
	e.sum = chain(e.sum, b[at:])
	return append(b, e.sum[:]...)
}

// chain returns the hash of a frame behind another, or of its beginning.
func chain(before [hashSize]byte, frame []byte) (sum [hashSize]byte) {
	h := sha256.New()
	h.Write(before[:])
	h.Write(frame)
	h.Sum(sum[:0])
	return sum
}

// Decoder reads a journal piece by piece, while it is being written. The zero Decoder is at its beginning.
type Decoder struct {
	Header Header // of what was read; zero before
	begun  bool
	sum    [hashSize]byte
	end    int64 // of the last frame
}

var unpacker = sync.OnceValue(func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxFrame))
	if err != nil {
		panic(err) // only wrong options are an error
	}
	return d
})

// Next returns the first frame in b, the bytes behind those that were read, and how many bytes it took. n is 0 when b
// ends in the middle of a frame. f is nil when the bytes were the header. An error is of the kind fault.Corrupt; no
// frame behind it can be read.
func (d *Decoder) Next(b []byte) (f *Frame, n int, err error) {
	if !d.begun {
		n, err = d.header(b)
	} else {
		f, n, err = d.frame(b)
	}
	if err != nil {
		return nil, 0, fault.New(fault.Corrupt, "journal").Because(err)
	}
	return f, n, nil
}

// Torn reports whether b, which Next refuses and which ends the file, is what a power failure leaves of the last bytes
// of a journal: the beginning of a frame, and then nothing but zeros.
func (d *Decoder) Torn(b []byte) bool {
	_, n, err := d.Next(bytes.TrimRight(b, "\x00"))
	return n == 0 && err == nil
}

func (d *Decoder) header(b []byte) (n int, err error) {
	if got := b[:min(len(b), len(magic))]; string(got) != magic[:len(got)] {
		var format int
		if _, err := fmt.Sscanf(string(b[:min(len(b), 16)]), anyMagic, &format); err == nil && format > Format &&
			!isDamagedMagic(b) {
			return 0, fault.Later(nil, "a file", format, Format)
		}
		return 0, fmt.Errorf("the journal begins with %q", got)
	}
	if len(b) < headerSize+hashSize {
		return 0, nil
	}
	sum := sha256.Sum256(b[:headerSize])
	if sum != [hashSize]byte(b[headerSize:]) {
		return 0, errors.New("the hash of the header does not match")
	}
	var h Header
	if err := strictjson.Decode(b[len(magic):headerSize], &h); err != nil {
		if strictjson.IsUnknownKey(err) { // the hash shows that it was written so
			return 0, fmt.Errorf("%w: %w", err, fault.LaterFormat)
		}
		return 0, err
	}
	if err := cmp.Or(h.Entry.Validate(), h.Boundary.Validate()); err != nil {
		return 0, err
	}
	d.Header, d.begun, d.sum, d.end = h, true, sum, h.Boundary.Position
	return headerSize + hashSize, nil
}

// isDamagedMagic reports whether the hash of the header matches with the known magic in the place of the one there.
func isDamagedMagic(b []byte) bool {
	return len(b) >= headerSize+hashSize &&
		sha256.Sum256(append([]byte(magic), b[len(magic):headerSize]...)) == [hashSize]byte(b[headerSize:])
}

func (d *Decoder) frame(b []byte) (f *Frame, n int, err error) {
	if len(b) < headSize {
		return nil, 0, nil
	}
	if check := chain(d.sum, b[:checkAt]); !bytes.HasPrefix(check[:], b[checkAt:headSize]) {
		return nil, 0, fmt.Errorf("the checksum of the frame header at position %d does not match", d.end)
	}
	f = &Frame{Start: int64(binary.BigEndian.Uint64(b)), End: int64(binary.BigEndian.Uint64(b[8:])),
		Last: filestorage.TID(binary.BigEndian.Uint64(b[16:]))}
	blobs, size, packed := binary.BigEndian.Uint32(b[24:]), binary.BigEndian.Uint32(b[28:]), b[32]
	length := f.End - f.Start
	fits := int64(size) <= length && int64(blobs) <= length/filestorage.DataHeaderSize
	if length == 0 {
		fits = size == nextSize && blobs == 0 && packed == 0
	}
	if f.Start != d.end || length < 0 || length > MaxFrame || !fits || packed > 1 {
		return nil, 0, fmt.Errorf("a frame from %d to %d after position %d, with %d bytes and %d blobs", f.Start,
			f.End, d.end, size, blobs)
	}
	payload := headSize + int(blobs)*blobSize
	n = payload + int(size)
	if len(b) <= n {
		return nil, 0, nil
	}
	sum, there := chain(d.sum, b[:n]), b[n:min(len(b), n+hashSize)]
	if !bytes.HasPrefix(sum[:], there) {
		return nil, 0, fmt.Errorf("the hash of the frame from position %d does not match", f.Start)
	}
	if len(there) < hashSize {
		return nil, 0, nil
	}
	if length == 0 {
		next := b[payload:n]
		f.Next.Epoch, f.Next.Number = int(binary.BigEndian.Uint32(next)), int64(binary.BigEndian.Uint64(next[4:]))
		copy(f.Next.SHA256[:], next[12:])
		return f, n + hashSize, f.Next.Validate()
	}
	for list := b[headSize:payload]; len(list) > 0; list = list[blobSize:] {
		f.Blobs = append(f.Blobs, blob.Blob{ID: blob.ID{OID: filestorage.OID(binary.BigEndian.Uint64(list)),
			TID: filestorage.TID(binary.BigEndian.Uint64(list[8:]))}, Size: int64(binary.BigEndian.Uint64(list[16:])),
			SHA256: [sha256.Size]byte(list[24:])})
	}
	if f.Raw = b[payload:n]; packed == 1 {
		if f.Raw, err = unpacker().DecodeAll(f.Raw, make([]byte, 0, f.End-f.Start)); err != nil {
			return nil, 0, fmt.Errorf("the frame from position %d: %w", f.Start, err)
		}
	}
	if int64(len(f.Raw)) != f.End-f.Start {
		return nil, 0, fmt.Errorf("the frame from position %d has %d bytes, not %d", f.Start, len(f.Raw),
			f.End-f.Start)
	}
	d.sum, d.end = sum, f.End
	return f, n + hashSize, nil
}
