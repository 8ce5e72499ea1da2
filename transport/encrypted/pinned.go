package encrypted

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"io"

	"zodbrepl/internal/streams"
)

// pinnedText is a plain text whose chunks keep the bytes of their first reading: a later reading that differs fails.
// Several goroutines may read it at once.
//
// Each chunk has a GMAC of 128 bits, under a random key. The key and the tags stay in memory, so even somebody who
// can write to the file cannot choose a change that passes. The tags of 1 GiB take 256 KiB.
type pinnedText struct {
	content io.ReaderAt
	size    int64
	name    string
	gmac    cipher.AEAD
	tags    [][chunkOverhead]byte
}

// pin reads the whole content once, and writes the bytes that it has pinned to first.
func pin(ctx context.Context, content io.ReaderAt, size int64, name string, first io.Writer) (*pinnedText, error) {
	key := make([]byte, 32)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gmac, err := cipher.NewGCM(block)
	if err != nil {
		return nil, err
	}

	p := &pinnedText{content: content, size: size, name: name, gmac: gmac}
	buffer := make([]byte, chunkSize)
	for index := int64(0); index*chunkSize < size; index++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		chunk, err := p.readUnchecked(index, buffer)
		if err != nil {
			return nil, err
		}
		if _, err := first.Write(chunk); err != nil {
			return nil, err
		}
		tag := gmac.Seal(nil, tagNonce(index), nil, chunk)
		p.tags = append(p.tags, [chunkOverhead]byte(tag))
	}
	return p, nil
}

// read returns a chunk, at the start of a buffer of at least chunkSize bytes.
func (p *pinnedText) read(index int64, buffer []byte) ([]byte, error) {
	chunk, err := p.readUnchecked(index, buffer)
	if err != nil {
		return nil, err
	}
	if _, err := p.gmac.Open(nil, tagNonce(index), p.tags[index][:], chunk); err != nil {
		return nil, streams.Changed(p.name, index*chunkSize)
	}
	return chunk, nil
}

func (p *pinnedText) readUnchecked(index int64, buffer []byte) ([]byte, error) {
	start := index * chunkSize
	chunk := buffer[:min(chunkSize, p.size-start)]
	return chunk, streams.ReadWhole(p.content, p.name, chunk, start)
}

func tagNonce(index int64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), uint64(index))
}
