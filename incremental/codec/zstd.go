package codec

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"zodbrepl/incremental/legacy"
	"zodbrepl/internal/streams"
)

// Zstd writes independent zstd frames (RFC 8878) of at most frameSize raw bytes, so that they are made and
// read on all cores. A skippable frame before each names its stored size; the last one names 0. Any zstd reads the
// file as one stream; only what we write is read.
//
//	magic         4        0x184D2A50
//	size          4        of what follows: 4
//	stored size   4        of the frame
//	frame                  with its checksum, without a dictionary
//
// All numbers are little-endian.
type Zstd struct{}

const (
	frameSize  = 4 << 20
	zstdLevel  = 2
	zstdLevels = 4
	zstdJobs   = 3 // bounds the memory to about 12 MiB each; one stream of md5 is not faster

	zstdReadJobs   = 8 // bounds the memory to about 6 MiB each
	maxStoredFrame = frameSize + 64<<10
	framePrefix    = "\x50\x2a\x4d\x18\x04\x00\x00\x00"
	frameHead      = len(framePrefix) + 4
)

func (Zstd) Name() string            { return "zstd" }
func (Zstd) Suffix() string          { return "zst" }
func (Zstd) Levels() (int, int, int) { return 1, zstdLevels, zstdLevel }

func (Zstd) NewWriter(w io.Writer, e Effort) io.WriteCloser {
	p := pieceWriter{raws: frames, ended: true, encode: func(raw []byte, out *bytes.Buffer) error {
		return compressFrame(raw, out, cmp.Or(e.Level, zstdLevel))
	}}
	return p.start(w, Jobs(e.Jobs, zstdJobs))
}

var (
	frames        = buffersOf(frameSize)
	frameEncoders [zstdLevels + 1]streams.Pool[*zstd.Encoder] // by level
	frameDecoders streams.Pool[*zstd.Decoder]
)

// compressFrame encodes a frame and what precedes it. Of no bytes it makes the end of the file.
func compressFrame(raw []byte, out *bytes.Buffer, level int) error {
	out.WriteString(framePrefix + "\x00\x00\x00\x00")
	if len(raw) == 0 {
		return nil
	}
	e := frameEncoders[level].Get()
	if e == nil {
		var err error
		e, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.EncoderLevel(level)), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(frameSize), zstd.WithSingleSegment(true), zstd.WithLowerEncoderMem(true),
			zstd.WithEncoderCRC(true))
		if err != nil {
			return err
		}
	}
	defer frameEncoders[level].Put(e)
	out.Grow(len(raw)/2 + 1<<10)
	_, err := out.Write(e.EncodeAll(raw, out.AvailableBuffer()))
	binary.LittleEndian.PutUint32(out.Bytes()[len(framePrefix):], uint32(out.Len()-frameHead))
	return err
}

func (Zstd) NewReader(r io.Reader, n int) (Reader, error) {
	p := pieceReader{raws: frames, decode: decodeFrame}
	p.read = func(br *bufio.Reader, stored *bytes.Buffer) error { // the first bytes tell which release wrote it
		if p.read = readFrame; legacy.BeginsWithFrame(br) {
			p.read = (&legacy.Frames{Limit: maxStoredFrame}).Read
		}
		return p.read(br, stored)
	}
	return p.start(r, Jobs(n, zstdReadJobs)), nil
}

// readFrame reads the next frame. The error is io.EOF only at a good end: a file that was cut, also between two
// frames, or that continues behind its end, is an error.
func readFrame(br *bufio.Reader, stored *bytes.Buffer) error {
	head := make([]byte, frameHead)
	if _, err := io.ReadFull(br, head); err != nil {
		return truncated(err)
	}
	size := int64(binary.LittleEndian.Uint32(head[len(framePrefix):]))
	switch {
	case string(head[:len(framePrefix)]) != framePrefix:
		return errors.New("not a zstd file written by zodbrepl: the size of the next frame is missing")
	case size > maxStoredFrame:
		return fmt.Errorf("a zstd frame of %d bytes, at most %d are written", size, maxStoredFrame)
	case size > 0:
		_, err := io.CopyN(stored, br, size)
		return truncated(err)
	}
	_, err := br.Peek(1)
	if err == nil {
		err = errors.New("unexpected data after the last zstd frame")
	}
	return err
}

// truncated makes an end where something must follow an unexpected one.
func truncated(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// decodeFrame takes no memory beyond frameSize, whatever the frame claims.
func decodeFrame(u *unpacking) error {
	d := frameDecoders.Get()
	if d == nil {
		var err error
		d, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxWindow(frameSize), zstd.WithDecoderMaxMemory(frameSize),
			zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return err
		}
	}
	defer frameDecoders.Put(d)
	raw, err := d.DecodeAll(u.stored.Bytes(), u.raw)
	if err != nil {
		return fmt.Errorf("a zstd frame: %w", err)
	}
	u.raw = raw
	return nil
}
