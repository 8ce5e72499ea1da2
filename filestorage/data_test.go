package filestorage

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOnDataReceivesTheDataOfEachRecordAndNothingElse(t *testing.T) {
	for _, b := range []*builder{sample(), randomFile(1, 60)} {
		f := b.file(t)
		var want []string
		for _, r := range scan(f, MagicSize).recs {
			want = append(want, string(b.b[r.Pos+DataHeaderSize:][:r.DataLen]))
		}
		for _, size := range []int{1, 7, HeadSize, HeadSize + 1, len(b.b)} {
			for _, noHeads := range []bool{false, true} {
				var got []string
				c := NewChecker("Data.fs", MagicSize)
				c.NoHeads = noHeads
				c.OnRecord = func(Record, []byte) error { got = append(got, ""); return nil }
				c.OnData = func(piece []byte) error { got[len(got)-1] += string(piece); return nil }
				for piece := range slices.Chunk(b.b[MagicSize:], size) {
					_, err := c.Write(piece)
					require.NoError(t, err)
				}
				require.NoError(t, c.Close())
				require.Equal(t, want, got, "pieces of %d bytes, NoHeads %v", size, noHeads)
			}
		}

		var all []byte
		c := NewChecker("Data.fs", MagicSize)
		c.OnData = func(piece []byte) error { all = append(all, piece...); return nil }
		require.NoError(t, f.Feed(t.Context(), c, int64(len(b.b))))
		require.Equal(t, strings.Join(want, ""), string(all), "without OnRecord")
	}
}

func TestAnErrorOfOnDataEndsTheCheck(t *testing.T) {
	b := newBuilder()
	b.txn(StatusCommitted, "", obj{oid: 1, data: make([]byte, HeadSize+1)}, obj{oid: 2, data: []byte("next")})
	for name, failAt := range map[string]int{"in the head": 1, "after the head": 2} {
		t.Run(name, func(t *testing.T) {
			calls := 0
			c := NewChecker("Data.fs", MagicSize)
			c.OnRecord = func(Record, []byte) error { return nil }
			c.OnData = func([]byte) error {
				if calls++; calls == failAt {
					return errBroken
				}
				return nil
			}
			for range 2 {
				_, err := c.Write(b.b[MagicSize:])
				assert.ErrorIs(t, err, errBroken)
			}
			assert.Equal(t, failAt, calls)
		})
	}
}

func TestFindCommitted(t *testing.T) {
	b := newBuilder()
	small := obj{oid: 1, data: []byte("data")}
	first := b.txn(StatusPacked, "", small)
	second := b.txn(StatusCommitted, "user", small)
	third := b.txn(StatusCommitted, "", small)
	end := int64(len(b.b))
	const none = 0
	for _, c := range []struct {
		name           string
		file           []byte
		from, to, want int64
	}{
		{"finds a transaction at from", b.b, first, end, first},
		{"finds the next one from within a transaction", b.b, first + 1, end, second},
		{"finds one that begins before to and ends after it", b.b, first + 1, second + 1, second},
		{"finds none at to", b.b, first + 1, second, none},
		{"finds none in an empty range", b.b, second, second, none},
		{"finds none if to is before from", b.b, second, first, none},
		{"stops at the end of the file", b.b, third + 1, end + 1<<30, none},
		{"skips a damaged header", patched(b.b, second, make([]byte, TxnHeaderSize)...), second, end, third},
		{"skips a damaged record", patched(b.b, third-20, 0xff), second, end, third},
		{"skips a wrong trailer", patched(b.b, third-1, 0xff), second, end, third},
		{"skips a transaction that is not yet committed", patched(b.b, third+16, 'c'), third, end, none},
		{"skips a transaction that is cut off", b.b[:end-1], third, end, none},
	} {
		t.Run(c.name, func(t *testing.T) {
			txn, ok, err := b.of(t, c.file).FindCommitted(c.from, c.to)
			require.NoError(t, err)
			assert.Equal(t, c.want != none, ok)
			assert.Equal(t, c.want, txn.Pos)
		})
	}

	t.Run("reports an error of the disk", func(t *testing.T) {
		f, err := NewFile(failing{memory(b.b), second}, "Data.fs")
		require.NoError(t, err)
		_, _, err = f.FindCommitted(first+1, end)
		assert.ErrorIs(t, err, errBroken)
	})
}

func TestFindCommittedFindsAHeaderOnTheBorderOfTwoReads(t *testing.T) {
	const read = 1 << 20
	b := newBuilder()
	b.txn(StatusCommitted, "", obj{oid: 1, data: bytes.Repeat([]byte("x"), read+100)})
	want := b.txn(StatusCommitted, "", obj{oid: 1, data: []byte("data")})
	f := b.file(t)
	for from := want - read - 1; from <= want-read+TxnHeaderSize; from++ {
		txn, _, err := f.FindCommitted(from, want+1)
		require.NoError(t, err)
		require.Equal(t, want, txn.Pos, "from %d", from)

		_, ok, err := f.FindCommitted(from, want)
		require.NoError(t, err)
		require.False(t, ok, "from %d", from)
	}
}
