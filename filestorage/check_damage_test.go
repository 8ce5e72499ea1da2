package filestorage

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// salvaged is what a Checker with OnDamage has seen.
type salvaged struct {
	Extent
	damage, records []int64
}

func salvage(t *testing.T, b []byte, piece int) (s salvaged) {
	c := NewChecker("Data.fs", 0)
	c.OnDamage = func(e *CorruptError) error { s.damage = append(s.damage, e.Pos); return nil }
	c.OnRecord = func(r Record, _ []byte) error { s.records = append(s.records, r.Pos); return nil }
	for p := range slices.Chunk(b, piece) {
		_, err := c.Write(p)
		require.NoError(t, err)
		require.LessOrEqual(t, len(c.recent), 2*lookBack)
	}
	require.NoError(t, c.Close())
	s.Extent = c.Extent()
	require.EqualValues(t, len(b), s.End)
	require.Equal(t, s.End, c.Accepted())
	return s
}

func breaksFormat(b []byte) bool {
	c := NewChecker("Data.fs", 0)
	c.Write(b)
	return c.Close() != nil
}

func TestOneDamagedHeaderByteHidesNoRecord(t *testing.T) {
	b := newBuilder()
	for range 3 {
		b.txn(' ', "me", obj{oid: 1, data: bytes.Repeat([]byte("x"), 99)}, obj{oid: 2}, obj{oid: 3, data: []byte("y")},
			obj{oid: 4, data: bytes.Repeat([]byte("z"), 300)})
	}
	want := salvage(t, b.b, len(b.b))
	for pos := int64(MagicSize); pos < want.End; pos++ {
		for _, to := range []byte{0, 'c', b.b[pos] ^ 1, b.b[pos] ^ 0x80} {
			bad := patched(b.b, pos, to)
			if !breaksFormat(bad) {
				continue
			}
			for _, piece := range []int{31, len(bad)} {
				got := salvage(t, bad, piece)
				require.Len(t, got.damage, 1, "byte %d = %d", pos, to)
				got.damage = nil
				require.Equal(t, want, got, "byte %d = %d, in pieces of %d", pos, to, piece)
			}
		}
	}
}

func TestADestroyedStretchHidesNoLaterRecord(t *testing.T) {
	rng, b := rand.New(rand.NewPCG(1, 2)), newBuilder()
	for range 12 {
		b.txn(' ', "me", obj{oid: 1, data: make([]byte, rng.IntN(300))}, obj{oid: 2, data: []byte("y")})
	}
	all := salvage(t, b.b, len(b.b)).records
	for i := range 300 {
		pos := MagicSize + rng.IntN(len(b.b)-MagicSize)
		junk := make([]byte, min(1+rng.IntN(600), len(b.b)-pos))
		for k := range junk {
			junk[k] = byte(i % 2 * rng.IntN(256))
		}
		bad := patched(b.b, int64(pos), junk...)
		got := salvage(t, bad, len(bad))
		require.Equal(t, got, salvage(t, bad, 1+rng.IntN(99)))
		require.Equal(t, breaksFormat(bad), len(got.damage) > 0)
		require.Subset(t, all, got.records)
		later, _ := slices.BinarySearch(all, int64(pos+len(junk)))
		require.Subset(t, got.records, all[later:], "%d bytes at %d", len(junk), pos)
	}
}

func TestASearchKeepsFewBytesAndIgnoresADataFsInAPickle(t *testing.T) {
	inner, b := newBuilder(), newBuilder()
	inner.txn(' ', "", obj{oid: 7, data: []byte("x")})
	b.txn(' ', "", obj{oid: 1, data: []byte("x")})
	pos := b.txn(' ', "", obj{oid: 1, data: append(inner.b, make([]byte, 3*lookBack)...)})
	b.txn(' ', "")
	want := salvage(t, b.b, 4096)
	want.damage = []int64{pos}
	require.Equal(t, want, salvage(t, patched(b.b, pos+16, 0), 4096))
}

func TestGarbageWithTheStatusOfAVoteIsNoCommitInProgress(t *testing.T) {
	b := sample()
	_, err := b.of(t, patched(b.b, b.ends[0], bytes.Repeat([]byte("c"), 23)...)).Committed(t.Context(), MagicSize)
	require.True(t, isCorrupt(err))
}
