package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/evidence"
	"zodbrepl/internal/fault"
)

// memos keep the needs of old chains, so that a round does not read a long log again. Each is named by the hash of the
// chain's last entry, so it cannot be outdated. One that is lost or damaged costs time.
type memos struct {
	evidence.Of
	isOff bool
	used  map[string]bool
}

const memoExt = "chain-"

func (m memos) name(last history.Ref) string {
	name := m.File(fmt.Sprintf("%s%x", memoExt, last.SHA256[:16]))
	m.used[name] = true
	return name
}

func (m memos) read(ctx context.Context, last history.Ref) (p part, ok bool) {
	name := m.name(last)
	ok = !m.isOff && load(ctx, m.Repository, name, &p) == nil
	return p, ok
}

func (m memos) write(ctx context.Context, last history.Ref, p part) {
	if !m.isOff {
		_ = save(ctx, m.Repository, m.name(last), p)
	}
}

// sweep removes those of the chains that are gone.
func (m memos) sweep(ctx context.Context) {
	entries, _ := m.Repository.List(ctx, evidence.Dir)
	prefix := m.File(memoExt)
	for _, e := range entries {
		if name := evidence.Dir + "/" + e.Name(); strings.HasPrefix(name, prefix) && !m.used[name] {
			_ = m.Repository.Remove(ctx, name)
		}
	}
}

// maxCache bounds a file of save: it is enough for ten million blobs.
const maxCache = 256 << 20

// save stores a value that only this program reads again, followed by its hash.
func save(ctx context.Context, store backend.Dir, name string, v any) error {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(v); err != nil {
		return err
	}
	sum := sha256.Sum256(b.Bytes())
	return backend.WriteFile(ctx, store, name, append(b.Bytes(), sum[:]...))
}

func load(ctx context.Context, store backend.Dir, name string, v any) error {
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
