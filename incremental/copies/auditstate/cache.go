package auditstate

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// maxCache bounds a file of Save: it is enough for ten million blobs.
const maxCache = 256 << 20

// Save stores a value that only this program reads again, followed by its hash.
func Save(ctx context.Context, store backend.Dir, name string, v any) error {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(v); err != nil {
		return err
	}
	sum := sha256.Sum256(b.Bytes())
	return backend.WriteFile(ctx, store, name, append(b.Bytes(), sum[:]...))
}

// Load reads what Save has stored.
func Load(ctx context.Context, store backend.Dir, name string, v any) error {
	b, err := backend.ReadSmall(ctx, store, name, maxCache)
	if err != nil {
		return err
	}
	n := len(b) - sha256.Size
	if n < 0 || sha256.Sum256(b[:n]) != [sha256.Size]byte(b[n:]) {
		return fault.Corrupt
	}
	return gob.NewDecoder(bytes.NewReader(b[:n])).Decode(v)
}
