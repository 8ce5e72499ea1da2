package streams

import (
	"crypto/sha256"
	"hash"
)

// Tree computes the tree hash of a stream: the SHA-256 over the SHA-256 of each MiB. So several cores can prove the
// pieces of a stream at the same time. The zero Tree is ready.
type Tree struct {
	pieces, piece hash.Hash
	n             int // bytes of the piece
}

// TreePiece is the number of bytes that one hash of the tree covers; the last may cover fewer.
const TreePiece = 1 << 20

// Write implements io.Writer. It never fails.
func (t *Tree) Write(p []byte) (int, error) {
	if t.pieces == nil {
		t.pieces, t.piece = sha256.New(), sha256.New()
	}
	for rest := p; len(rest) > 0; {
		k := min(len(rest), TreePiece-t.n)
		t.piece.Write(rest[:k])
		rest = rest[k:]
		if t.n += k; t.n == TreePiece {
			t.end()
		}
	}
	return len(p), nil
}

// Sum is the SHA-256 of a piece of a tree.
type Sum = [sha256.Size]byte

// SumPieces returns the hashes of the whole pieces of p. Several goroutines can so compute the hash of one stream.
func SumPieces(p []byte) (sums []Sum) {
	for ; len(p) >= TreePiece; p = p[TreePiece:] {
		sums = append(sums, sha256.Sum256(p[:TreePiece]))
	}
	return sums
}

// Add is Write for bytes of which the caller has the SumPieces, or the first of them.
func (t *Tree) Add(p []byte, sums []Sum) {
	t.Write(nil)
	for t.n == 0 && len(sums) > 0 && len(p) >= TreePiece { // the pieces of p are those of the tree
		t.pieces.Write(sums[0][:])
		p, sums = p[TreePiece:], sums[1:]
	}
	t.Write(p)
}

func (t *Tree) end() {
	var sum [sha256.Size]byte
	t.pieces.Write(t.piece.Sum(sum[:0]))
	t.piece.Reset()
	t.n = 0
}

// Sum returns the hash of all that was written so far.
func (t *Tree) Sum() (sum [sha256.Size]byte) {
	if t.pieces == nil {
		return sha256.Sum256(nil)
	}
	pieces, _ := t.pieces.(hash.Cloner).Clone() // SHA-256 never fails at that
	if t.n > 0 {
		pieces.Write(t.piece.Sum(sum[:0]))
	}
	pieces.Sum(sum[:0])
	return sum
}
