package zeo

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// maxStream is the most bytes of a value: the length of a message has 32 bits.
const maxStream = math.MaxUint32 - 4<<10

// stream is a value of a message that is read only while it is sent. A message begins with its length, so the size is
// known before. Committed bytes never change, and a file stays open for its readers after a pack.
type stream struct {
	head   []byte // its opcodes before the pieces
	size   int64  // of all pieces
	pieces iter.Seq2[[]byte, error]
	// isOpcodes: each piece is whole opcodes, and not a part of the bytes that head announces.
	isOpcodes bool
	at        int // where appendValue has left the pieces out
}

// streamIn returns the stream that is a value or one of its elements, nil if there is none.
func streamIn(value any) *stream {
	elements, _ := value.(tuple)
	for _, e := range elements {
		if s, ok := e.(*stream); ok {
			return s
		}
	}
	s, _ := value.(*stream)
	return s
}

// sendTo passes the pieces to send, until that returns false. It passes no more than size bytes.
func (s *stream) sendTo(send func([]byte) bool) error {
	left := s.size
	for piece, err := range s.pieces {
		if err != nil {
			return err
		}
		if left -= int64(len(piece)); left < 0 {
			break
		}
		if !send(piece) {
			return nil
		}
	}
	if left != 0 {
		return errors.New("the file has changed while it was read")
	}
	return nil
}

// lent returns bytes as a value that is not copied. They must stay as they are until flush has returned.
func lent(b []byte) *stream {
	return &stream{head: pickle.AppendBytesHeader(nil, len(b)), size: int64(len(b)),
		pieces: func(yield func([]byte, error) bool) { yield(b, nil) }}
}

// streamedData returns the data of a record.
func streamedData(file *filestorage.File, rec filestorage.Record) (*stream, error) {
	size, err := file.Size()
	switch {
	case err != nil:
		return nil, err
	case uint64(size) < uint64(rec.Pos+filestorage.DataHeaderSize)+rec.DataLen:
		return nil, fmt.Errorf("%s: the file ends within the data record at %d", file.Name(), rec.Pos)
	case rec.DataLen > maxStream:
		return nil, fmt.Errorf("object %s has %d bytes, more than a message of ZEO can have", rec.OID, rec.DataLen)
	}
	pieces := func(yield func([]byte, error) bool) {
		buf := buffers.Get().(*[bufferSize]byte)
		defer buffers.Put(buf)
		for data, left := file.Data(rec), rec.DataLen; left > 0; {
			piece := buf[:min(left, bufferSize)]
			_, err := io.ReadFull(data, piece)
			if err != nil {
				err = fmt.Errorf("%s: reading the data record at %d: %w", file.Name(), rec.Pos, err)
			}
			if !yield(piece, err) || err != nil {
				return
			}
			left -= uint64(len(piece))
		}
	}
	head := pickle.AppendBytesHeader(nil, int(rec.DataLen))
	return &stream{head: head, size: int64(rec.DataLen), pieces: pieces}, nil
}

// listOf returns the list of all elements. If that is long, it is a stream that iterates over them a second time.
func listOf(all iter.Seq2[any, error]) (any, error) {
	var short list
	var count, size int64
	var b []byte
	for element, err := range all {
		if err != nil {
			return nil, err
		}
		b = appendValue(b[:0], element)
		if count, size = count+1, size+int64(len(b)); size <= slabSize/2 || count == 1 {
			short = append(short, pickled(b))
		}
		if size > maxStream/2 {
			return nil, &remoteError{"builtins.ValueError", tuple{"the reply would exceed 2 GiB; ask for less"}}
		}
	}
	if count == int64(len(short)) {
		return short, nil
	}
	batches := (count + batch - 1) / batch // each has two opcodes
	return &stream{head: []byte{pickle.OpEmptyList}, size: size + 2*batches, pieces: inBatches(all),
		isOpcodes: true}, nil
}

// inBatches returns the opcodes that appendItems writes for two or more elements.
func inBatches(all iter.Seq2[any, error]) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		b, n := []byte{pickle.OpMark}, 0
		for element, err := range all {
			if err != nil {
				yield(nil, err)
				return
			}
			if n > 0 && n%batch == 0 {
				b = append(b, pickle.OpAppends, pickle.OpMark)
			}
			if b, n = appendValue(b, element), n+1; len(b) >= slabSize/2 {
				if !yield(b, nil) {
					return
				}
				b = b[:0]
			}
		}
		yield(append(b, pickle.OpAppends), nil)
	}
}
