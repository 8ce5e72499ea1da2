package scrub

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"syscall"

	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// The buffers of the hashes may still be there while an increment is decoded. Together they stay well under 100 MiB.
const (
	maxJobs       = 16 // each takes 1 MiB
	maxDecodeJobs = 4
)

// piece is the part of an increment that one hash of its tree covers.
type piece struct {
	inc        *repository.Increment
	start, end int64
}

var pieceBuffers = streams.Pool[[]byte]{Make: func() []byte { return make([]byte, streams.TreePiece) }}

// hash returns the increments whose hashes the bytes of Data.fs do not have. It reads no stored data.
func (c *comparison) hash(ctx context.Context, incs []repository.Increment) (different []repository.Increment,
	err error) {
	type hashed struct {
		sum streams.Sum
		err error
	}
	sum := func(_ context.Context, p piece) hashed {
		if !p.inc.HasTree() {
			return hashed{}
		}
		buf := pieceBuffers.Get()
		defer pieceBuffers.Put(buf)
		b := buf[:p.end-p.start]
		_, err := io.ReadFull(io.NewSectionReader(c.Data, p.start, p.end-p.start), b)
		if errors.Is(err, syscall.EIO) { // a page that the disk has lost differs
			return hashed{}
		}
		return hashed{sha256.Sum256(b), err}
	}
	tree := sha256.New()
	begin := c.turn.resume(c.Chain[0], tree)
	for p, h := range streams.Ahead(ctx, pieces(incs, begin), 2*codec.Jobs(c.Jobs, maxJobs/2), sum) {
		if err := errors.Join(h.err, ctx.Err()); err != nil {
			return nil, fmt.Errorf("%s: %w", c.Name, err)
		}
		if p.start > begin && c.turn.pause(p.start, tree) {
			break
		}
		tree.Write(h.sum[:])
		c.report.Compared += p.end - p.start
		if c.Progress(p.end, incs[len(incs)-1].End); p.end < p.inc.End {
			continue
		}
		same, err := c.hasHash(ctx, *p.inc, history.Hash(tree.Sum(nil)))
		if err != nil {
			return nil, err
		}
		if tree.Reset(); !same {
			different = append(different, *p.inc)
		}
	}
	return different, nil
}

// pieces yields the pieces of the increments from a position on. An increment without a tree hash is one piece.
func pieces(incs []repository.Increment, begin int64) func(func(piece) bool) {
	return func(yield func(piece) bool) {
		for i := range incs {
			inc, size := &incs[i], int64(streams.TreePiece)
			if !inc.HasTree() {
				size = inc.End
			}
			for pos := max(inc.Start, begin); pos < inc.End; pos += size {
				if !yield(piece{inc, pos, min(pos+size, inc.End)}) {
					return
				}
			}
		}
	}
}

// hasHash reports whether Data.fs has the bytes of an increment, given their tree hash. Some have only an md5.
func (c *comparison) hasHash(ctx context.Context, inc repository.Increment, tree history.Hash) (bool, error) {
	if inc.HasTree() {
		return tree == inc.Entry.Data.RawTreeSHA256, nil
	}
	i, err := repository.FirstDifferent(ctx, c.file, []repository.Increment{inc}, nil)
	return i < 0, err
}

// Guard compares the stream of a whole Data.fs with the hashes of a chain, while it computes the stream's own tree
// hash. The full backup of the chain costs no second hash, since its pieces are those of the stream.
type Guard struct {
	Tree    streams.Tree           // of the stream
	Chain   []repository.Increment // contiguous, with entries; those that the stream has not passed yet
	Differs bool

	pos   int64
	delta streams.Tree
	md5   hash.Hash // of an increment without a tree hash
}

// Write implements io.Writer. It fails with streams.ErrEnough at the end of the first increment that differs.
func (g *Guard) Write(p []byte) (int, error) {
	rest := p
	for len(rest) > 0 && len(g.Chain) > 0 {
		inc, tree := g.Chain[0], &g.Tree
		part := rest[:min(int64(len(rest)), inc.End-g.pos)]
		switch g.Tree.Write(part); {
		case !inc.HasTree():
			g.md5 = cmp.Or(g.md5, md5.New())
			g.md5.Write(part)
		case inc.Kind == history.Delta:
			tree = &g.delta
			tree.Write(part)
		}
		if rest, g.pos = rest[len(part):], g.pos+int64(len(part)); g.pos < inc.End {
			break
		}
		if inc.HasTree() {
			g.Differs = tree.Sum() != inc.Entry.Data.RawTreeSHA256
		} else {
			g.Differs = hex.EncodeToString(g.md5.Sum(nil)) != inc.MD5
		}
		if g.Differs {
			return 0, streams.ErrEnough
		}
		g.Chain, g.delta, g.md5 = g.Chain[1:], streams.Tree{}, nil
	}
	g.Tree.Write(rest)
	return len(p), nil
}
