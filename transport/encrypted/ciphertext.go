package encrypted

import (
	"context"
	"crypto/cipher"
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"golang.org/x/crypto/blake2b"
)

const (
	sealedSize = chunkSize + chunkOverhead
	maxBegun   = 16 // twice the parts that a bucket reads at once
)

// ciphertext is the age file of a large content. It is computed when it is read, at any offset, by several goroutines,
// and is the same in every run. So the inner place resumes it as it does a plain file, and no secret is stored.
//
// A key and a nonce never meet two plain texts. Between runs, the keys are a hash of every byte that was read,
// and not of a sum that a caller states. Within a run, pinnedText fails a read that differs from the hashed one.
type ciphertext struct {
	plain   *pinnedText
	head    []byte // the header and the nonce
	payload cipher.AEAD

	mu    sync.Mutex
	begun []*sealedChunk // that a reader has left in their middle
}

type sealedChunk struct {
	index int64
	bytes []byte
}

var sealedChunks = sync.Pool{New: func() any { return &sealedChunk{bytes: make([]byte, sealedSize)} }}

// newCiphertext reads the whole content, which must not be empty.
func newCiphertext(ctx context.Context, content io.ReaderAt, size int64, to binding) (*ciphertext, error) {
	// The hash must not follow from the SHA-256 or the MD5 of the content, which writer.key can read.
	seed, err := blake2b.New256(to.key.mac("seed", to.target, to.name, to.fingerprint))
	if err != nil {
		return nil, err
	}
	plain, err := pin(ctx, content, size, to.name, seed)
	if err != nil {
		return nil, err
	}
	c := &ciphertext{plain: plain}
	c.head, c.payload, err = to.derive(seed.Sum(nil))
	return c, err
}

func (c *ciphertext) ReadAt(p []byte, off int64) (n int, err error) {
	head := int64(len(c.head))
	if off < head {
		n = copy(p, c.head[off:])
	}
	for n < len(p) {
		if off+int64(n) >= storedSize(c.plain.size) {
			return n, io.EOF
		}
		at := off + int64(n) - head
		chunk, err := c.take(at / sealedSize)
		if err != nil {
			return n, err
		}
		rest := chunk.bytes[at%sealedSize:]
		copied := copy(p[n:], rest)
		if n += copied; copied < len(rest) {
			c.keep(chunk)
		} else {
			sealedChunks.Put(chunk)
		}
	}
	return n, nil
}

// take returns a chunk that nobody else has.
func (c *ciphertext) take(index int64) (*sealedChunk, error) {
	if chunk := c.kept(index); chunk != nil {
		return chunk, nil
	}
	chunk := sealedChunks.Get().(*sealedChunk)
	plain, err := c.plain.read(index, chunk.bytes)
	if err != nil {
		return nil, err
	}
	var nonce [12]byte // an index of 11 bytes, and a mark of the last chunk
	binary.BigEndian.PutUint64(nonce[3:], uint64(index))
	if (index+1)*chunkSize >= c.plain.size {
		nonce[11] = 1
	}
	chunk.index, chunk.bytes = index, c.payload.Seal(plain[:0], nonce[:], plain, nil)
	return chunk, nil
}

func (c *ciphertext) kept(index int64) *sealedChunk {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, chunk := range c.begun {
		if chunk.index == index {
			c.begun = slices.Delete(c.begun, i, i+1)
			return chunk
		}
	}
	return nil
}

func (c *ciphertext) keep(chunk *sealedChunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.begun = append(c.begun, chunk); len(c.begun) > maxBegun {
		sealedChunks.Put(c.begun[0])
		c.begun = slices.Delete(c.begun, 0, 1)
	}
}
