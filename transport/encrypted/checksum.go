package encrypted

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// metaDir has the checksums of full backups. With them, writer.key verifies a full before older chains are removed.
const metaDir = repository.EncryptedMeta

func isFull(name string) bool {
	inc, ok := repository.ParseFileName(name)
	return ok && inc.Kind == history.Full
}

// checksum authenticates a stored file: the SHA-256 of the GMAC of each piece, under a key that only this ciphertext
// has. On a processor without SHA instructions, a SHA-256 of all bytes would take several times as long as age does.
type checksum struct {
	key    *Key
	header string
	gmac   cipher.AEAD
	tags   hash.Hash
	piece  []byte
	count  uint64
}

func (c *checksum) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		if len(c.piece) == chunkSize {
			c.endPiece()
		}
		n := min(len(rest), chunkSize-len(c.piece))
		c.piece, rest = append(c.piece, rest[:n]...), rest[n:]
	}
	return len(b), nil
}

// follow reads a stored file as far as its upload has reached, so that the content is still in the page cache. The
// upload itself reads it out of order, and in part twice.
func (c *checksum) follow(ctx context.Context, stored io.ReaderAt, size int64, reached <-chan int64) error {
	buffer := make([]byte, min(size, chunkSize))
	for at := int64(0); at < size; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case end := <-reached:
			n, err := io.CopyBuffer(c, &streams.Meter{Ctx: ctx, R: io.NewSectionReader(stored, at, max(0, end-at))},
				buffer)
			if at += n; err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *checksum) endPiece() {
	if c.count == 0 {
		c.header, c.tags = string(c.piece[:headerSize]), sha256.New()
		block, _ := aes.NewCipher(c.key.mac("checksum", c.header)) // these fail only for a wrong length
		c.gmac, _ = cipher.NewGCM(block)
	}
	c.tags.Write(c.gmac.Seal(nil, binary.BigEndian.AppendUint64(make([]byte, 4), c.count), nil, c.piece))
	c.piece, c.count = c.piece[:0], c.count+1
}

// end returns the name and the content of the checksum's file. Each ciphertext has its own, since only one of two
// uploads is published.
func (c *checksum) end(full string) (name string, content []byte) {
	c.endPiece()
	return fmt.Sprintf("%s/%s.%.16x", metaDir, full, sha256.Sum256([]byte(c.header))),
		fmt.Appendf(nil, "%x\n", c.tags.Sum(nil))
}

// verifyFull reads a full backup without decrypting it. It must still have the header that the caller has examined.
func (p *place) verifyFull(ctx context.Context, name string, examined binding) error {
	f, err := p.open(ctx, name, wholeFile)
	if err != nil {
		return err
	}
	defer f.Close()
	c := &checksum{key: p.key, piece: f.header}
	if _, err := io.Copy(c, &streams.Meter{Ctx: ctx, R: f}); err != nil {
		return err
	}
	file, got := c.end(name)
	want, err := backend.ReadSmall(ctx, p, file, backend.MaxCreate)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fault.Corrupt): // the backup itself may be good
		return fault.New(backend.ErrNoChecksum,
			"writer.key cannot verify %s: its header is damaged, or its checksum %s is lost",
			backend.PathOf(p, name), file).
			Remedy("run this command with recovery.key\notherwise make and ship a full backup")
	case err == nil && (!hmac.Equal(got, want) || f.binding != examined):
		return p.corrupt(name, "is damaged: it does not match its checksum")
	}
	return err
}

// removeChecksums removes those of the full backups among the names, which are gone. A crash leaves a small file that
// nobody reads.
func (p *place) removeChecksums(ctx context.Context, names []string) error {
	if !slices.ContainsFunc(names, isFull) {
		return nil
	}
	entries, err := p.inner.List(ctx, metaDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if slices.ContainsFunc(names, func(n string) bool { return isFull(n) && strings.HasPrefix(e.Name(), n+".") }) {
			if err := p.inner.Remove(ctx, metaDir+"/"+e.Name()); err != nil {
				return err
			}
		}
	}
	return nil
}
