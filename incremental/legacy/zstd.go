package legacy

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
)

// A zstd file of the first release is in the seekable format: frames without anything between them, then a skippable
// frame with a table of their stored and raw sizes. All numbers are little-endian.
const (
	frameMagic    = "\x28\xb5\x2f\xfd"
	tableMagic    = "\x5e\x2a\x4d\x18"
	seekableMagic = "\xb1\xea\x92\x8f"

	blockHead = 3
	blockRLE  = 1 // the type of a block that stores one byte
	checksum  = 4
)

// Frames reads the frames of one such file.
type Frames struct {
	Limit int    // of a stored frame, in bytes
	table []byte // the sizes of the frames so far: 8 bytes for each 4 MiB
}

// BeginsWithFrame reports whether a zstd file is of the first release.
func BeginsWithFrame(file *bufio.Reader) bool {
	magic, _ := file.Peek(len(frameMagic))
	return string(magic) == frameMagic
}

// Read reads the next frame, without decoding it. The error is io.EOF only after a table that has all frames and ends
// the file.
func (f *Frames) Read(file *bufio.Reader, frame *bytes.Buffer) error {
	if magic, _ := file.Peek(len(tableMagic)); string(magic) == tableMagic {
		return f.readTable(file)
	}
	err := f.readFrame(file, frame)
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (f *Frames) readFrame(file *bufio.Reader, frame *bytes.Buffer) error {
	head, err := file.Peek(zstd.HeaderMaxSize)
	if err != nil { // a table is longer
		return err
	}
	var h zstd.Header
	if err := h.Decode(head); err != nil {
		return err
	}
	if h.Skippable || !h.HasFCS || !h.HasCheckSum {
		return errors.New("not a zstd file written by zodbrepl: a frame has no size or no checksum")
	}
	for size, isLast := h.HeaderSize, false; ; {
		if frame.Len()+size > f.Limit {
			return errors.New("a zstd frame is larger than any that zodbrepl writes")
		}
		if _, err := io.CopyN(frame, file, int64(size)); err != nil {
			return err
		}
		if isLast {
			break
		}
		b, err := file.Peek(blockHead)
		if err != nil {
			return err
		}
		block := int(b[0]) | int(b[1])<<8 | int(b[2])<<16
		if size = blockHead + block>>3; block>>1&3 == blockRLE {
			size = blockHead + 1
		}
		if isLast = block&1 == 1; isLast {
			size += checksum
		}
	}
	f.table = binary.LittleEndian.AppendUint32(f.table, uint32(frame.Len()))
	f.table = binary.LittleEndian.AppendUint32(f.table, uint32(h.FrameContentSize))
	return nil
}

func (f *Frames) readTable(file *bufio.Reader) error {
	footer := append(binary.LittleEndian.AppendUint32(nil, uint32(len(f.table)/8)), "\x00"+seekableMagic...)
	want := binary.LittleEndian.AppendUint32([]byte(tableMagic), uint32(len(f.table)+len(footer)))
	want = append(append(want, f.table...), footer...)
	got, err := io.ReadAll(io.LimitReader(file, int64(len(want))+1))
	switch {
	case err != nil:
		return err
	case bytes.Equal(got, want):
		return io.EOF
	case bytes.HasPrefix(want, got):
		return io.ErrUnexpectedEOF
	}
	return errors.New("the table of the zstd frames does not match them, or does not end the file")
}
