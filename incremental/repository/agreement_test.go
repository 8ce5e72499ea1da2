package repository

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
)

type inMemory []byte

func (m inMemory) Size() (int64, error) { return int64(len(m)), nil }

func (m inMemory) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(m).ReadAt(p, off)
}

// someChain is the raw bytes of a Data.fs, its boundaries, and as a chain those of every third.
type someChain struct {
	raw        []byte
	boundaries []Boundary
	chain      []Boundary
}

func newChain(t *testing.T, transactions int) (h someChain) {
	t.Helper()
	h.raw = someData(t, transactions)
	for i, x := range transactionsIn(t, h.raw) {
		b, err := BoundaryOf(inMemory(h.raw), x.End(), x.TID)
		require.NoError(t, err)
		h.boundaries = append(h.boundaries, b)
		if i%3 == 2 {
			h.chain = append(h.chain, b)
		}
	}
	return h
}

func transactionsIn(t *testing.T, raw []byte) (all []filestorage.Transaction) {
	t.Helper()
	f, err := filestorage.NewFile(inMemory(raw), "memory")
	require.NoError(t, err)
	for x, err := range f.Transactions(filestorage.MagicSize) {
		require.NoError(t, err)
		all = append(all, x)
	}
	return all
}

// otherFrom returns the raw bytes of a file that differs from a position on.
func (h someChain) otherFrom(pos int64) []byte {
	b := slices.Clone(h.raw)
	for i := pos; i < int64(len(b)); i++ {
		b[i] ^= 0xff
	}
	return b
}

// ends returns the chain, and counts the boundaries that are read.
func (h someChain) ends(read *int) Ends {
	return Ends{len(h.chain), func(i int) (Boundary, error) { *read++; return h.chain[i], nil }}
}

// agree compares the bytes of a file with a history.
func (h someChain) agree(t *testing.T, data []byte, end int64, raw *atomic.Int64) (Agreement, error) {
	t.Helper()
	f, err := filestorage.NewFile(inMemory(data), "memory")
	require.NoError(t, err)
	return Agree(t.Context(), Comparison{Data: f, End: end, Chain: h.ends(new(int)),
		Raw: func(_ context.Context, next Boundary, w io.Writer) error {
			start := int64(0)
			for _, b := range h.chain {
				if b.Position < next.Position {
					start = b.Position
				}
			}
			for from := start; from < next.Position; from += 10 {
				if _, err := w.Write(h.raw[from:min(from+10, next.Position)]); err != nil {
					return err
				}
				raw.Add(10)
			}
			return nil
		}})
}

func TestHowFarADataFsAndAChainAgree(t *testing.T) {
	h := newChain(t, 9)
	last := h.chain[len(h.chain)-1]
	for _, c := range []struct {
		name string
		data []byte
		end  int64
		want Agreement
	}{
		{"it has all", h.raw, last.Position, Agreement{Held: last, Same: last.Position}},
		{"it ends within an increment", h.raw, h.boundaries[6].Position,
			Agreement{Held: h.chain[1], Next: h.chain[2], Same: h.boundaries[6].Position}},
		{"it ends with an increment", h.raw, h.chain[1].Position,
			Agreement{Held: h.chain[1], Next: h.chain[2], Same: h.chain[1].Position}},
		{"it ends within the full", h.raw, h.boundaries[1].Position,
			Agreement{Next: h.chain[0], Same: h.boundaries[1].Position}},
		{"the first byte of the newest increment differs", h.otherFrom(h.chain[1].Position), last.Position,
			Agreement{Held: h.chain[1], Next: h.chain[2], Same: h.chain[1].Position}},
		{"the last byte differs", h.otherFrom(last.Position - 1), last.Position,
			Agreement{Held: h.chain[1], Next: h.chain[2], Same: last.Position - 1}},
		{"it differs in the second", h.otherFrom(h.boundaries[4].Position + 7), last.Position,
			Agreement{Held: h.chain[0], Next: h.chain[1], Same: h.boundaries[4].Position + 7}},
		{"it differs in the full", h.otherFrom(100), last.Position, Agreement{Next: h.chain[0], Same: 100}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var raw atomic.Int64
			got, err := h.agree(t, c.data, c.end, &raw)
			require.NoError(t, err)
			require.Equal(t, c.want, got)
			if c.want.Next != (Boundary{}) {
				require.LessOrEqual(t, raw.Load(), got.Same-got.Held.Position,
					"nothing is decoded behind the difference")
			}
		})
	}
}

// What an end hash proves is not read: the cost follows neither what is common nor the length of the chain.
func TestWhatIsCommonIsNotRead(t *testing.T) {
	h := newChain(t, 600)
	require.Greater(t, len(h.raw), 20*EndHashSpan, "a history that is long beside what may be read")
	for _, at := range []int{20, len(h.raw) / 2, len(h.raw) - 20} {
		data := h.otherFrom(int64(at))
		var asked int
		var read atomic.Int64
		f, err := filestorage.NewFile(counting{inMemory(data), &read}, "memory")
		require.NoError(t, err)
		got, err := Agree(t.Context(), Comparison{Data: f, End: int64(len(data)), Chain: h.ends(&asked)})
		require.NoError(t, err)
		require.LessOrEqual(t, asked, 8, "of %d boundaries", len(h.chain))
		require.Less(t, read.Load(), int64(asked+1)*EndHashSpan)
		require.LessOrEqual(t, got.Same, int64(at))
		require.Greater(t, got.Next.Position, int64(at))
	}
}

func TestAnErrorOfEitherSideEndsTheComparison(t *testing.T) {
	h := newChain(t, 9)
	f, err := filestorage.NewFile(inMemory(h.raw), "memory")
	require.NoError(t, err)
	end, broken, chain := int64(len(h.raw)), errors.New("broken"), h.ends(new(int))
	noChain := Ends{1, func(int) (Boundary, error) { return Boundary{}, broken }}
	_, err = Agree(t.Context(), Comparison{Data: f, End: end, Chain: noChain})
	require.ErrorIs(t, err, broken)
	unread, err := filestorage.NewFile(failingAt{inMemory(h.raw), h.chain[1].Position - 1, broken}, "memory")
	require.NoError(t, err)
	_, err = Agree(t.Context(), Comparison{Data: unread, End: end, Chain: chain})
	require.ErrorIs(t, err, broken)
	_, err = Agree(t.Context(), Comparison{Data: f, End: h.chain[1].Position, Chain: chain,
		Raw: func(_ context.Context, next Boundary, _ io.Writer) error {
			require.Equal(t, h.chain[2], next)
			return broken
		}})
	require.ErrorIs(t, err, broken)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Agree(ctx, Comparison{Data: f, End: end, Chain: chain})
	require.ErrorIs(t, err, context.Canceled)
}

// failingAt is a file of which one byte cannot be read.
type failingAt struct {
	inMemory
	pos int64
	err error
}

func (f failingAt) ReadAt(p []byte, off int64) (int, error) {
	if off <= f.pos && f.pos < off+int64(len(p)) {
		return 0, f.err
	}
	return f.inMemory.ReadAt(p, off)
}

func TestABoundaryHoldsOnlyWhereAllOfItIs(t *testing.T) {
	h := newChain(t, 9)
	b := h.boundaries[5]
	holds := func(b Boundary, raw []byte) bool {
		f, err := filestorage.NewFile(inMemory(raw), "memory")
		require.NoError(t, err)
		got, err := b.Holds(f)
		require.NoError(t, err)
		return got
	}
	require.True(t, holds(b, h.raw))
	require.True(t, holds(b, h.raw[:b.Position]), "the file may end there")
	require.False(t, holds(b, h.raw[:b.Position-1]), "it may not end before")
	for name, change := range map[string]func(*Boundary){
		"another position": func(b *Boundary) { b.Position = h.boundaries[4].Position },
		"no boundary":      func(b *Boundary) { b.Position-- },
		"another tid":      func(b *Boundary) { b.LastTID++ },
		"another end hash": func(b *Boundary) { b.EndHash[0]++ },
		"no end hash":      func(b *Boundary) { b.EndHash = history.Hash{} },
	} {
		t.Run(name, func(t *testing.T) {
			b := b
			change(&b)
			require.False(t, holds(b, h.raw))
		})
	}
}

// A part of a Data.fs shows only a boundary at its beginning, by the bytes in front, and those behind.
func TestABoundaryInAPartOfADataFs(t *testing.T) {
	h := newChain(t, 9)
	first := h.boundaries[5]
	part := filestorage.NewPart(from{h.raw, first.Position - min(first.Position, EndHashSpan)}, "part", first.Position)
	for i, b := range h.boundaries {
		got, err := b.Holds(part)
		require.NoError(t, err)
		require.Equal(t, i >= 5, got, "boundary %d", i)
	}
	other := first
	other.EndHash[0]++
	got, err := other.Holds(part)
	require.NoError(t, err)
	require.False(t, got)
}

// from is a file whose bytes before a position are not here.
type from struct {
	inMemory
	pos int64
}

func (f from) ReadAt(p []byte, off int64) (int, error) {
	if off < f.pos {
		return 0, filestorage.ErrBeforePart
	}
	return f.inMemory.ReadAt(p, off)
}
