package pickle

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// sample is a pickle, and the offsets of its opcodes according to Python's pickletools (testdata/make.py).
type sample struct {
	Name, Hex string
	Offsets   []int64
	pickle    []byte
}

func samples(t testing.TB) (all []sample) {
	b, err := os.ReadFile("testdata/opcodes.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &all))
	require.NotEmpty(t, all)
	for i := range all {
		all[i].pickle, err = hex.DecodeString(all[i].Hex)
		require.NoError(t, err)
	}
	return all
}

// readers returns a reader of b of each kind.
func readers(b []byte) []*Reader {
	return []*Reader{NewReader(b), NewStreamReader(iotest.OneByteReader(bytes.NewReader(b)), len(b)+8)}
}

// walk reads one pickle, and returns the offsets of its opcodes, and each opcode with its argument.
func walk(r *Reader) (offsets []int64, ops []string) {
	for {
		at := r.Offset()
		op, arg := r.Next()
		if r.Err() != nil {
			return offsets, ops
		}
		offsets, ops = append(offsets, at), append(ops, string([]byte{op})+string(arg))
		if op == OpStop {
			return offsets, ops
		}
	}
}

func TestOpcodesAreWherePythonFindsThem(t *testing.T) {
	var seen [256]bool
	for _, s := range samples(t) {
		for _, r := range readers(s.pickle) {
			offsets, _ := walk(r)
			require.Equal(t, s.Offsets, offsets, s.Name)
			require.False(t, r.More())
			require.NoError(t, r.Err())
		}
		for _, at := range s.Offsets {
			seen[s.pickle[at]] = true
		}
	}
	for op, known := range seen {
		r := NewReader([]byte{byte(op)})
		r.Next()
		require.Equal(t, !known, errors.Is(r.Err(), ErrOpcode), "%#02x", op)
	}
}

func TestArgumentsHaveNeitherLengthNorLastLineFeed(t *testing.T) {
	for _, r := range readers([]byte("\x80\x03ca.b\nC\np12\nC\x02\n\nB\x00\x00\x00\x00V\n.N.")) {
		_, ops := walk(r)
		require.Equal(t, []string{"\x80\x03", "ca.b\nC", "p12", "C\n\n", "B", "V", "."}, ops)
		require.True(t, r.More())
		_, ops = walk(r)
		require.Equal(t, []string{"N", "."}, ops, "the next pickle")
	}
}

func TestAPickleCutAnywhereIsTruncated(t *testing.T) {
	broken := errors.New("broken disk")
	for _, s := range samples(t) {
		for n := range s.pickle {
			for _, r := range readers(s.pickle[:n]) {
				walk(r)
				require.ErrorIs(t, r.Err(), ErrTruncated, "%s, %d bytes", s.Name, n)
				require.EqualValues(t, n, r.Offset())
			}
			r := NewStreamReader(io.MultiReader(bytes.NewReader(s.pickle[:n]), iotest.ErrReader(broken)), 100)
			walk(r)
			require.Equal(t, broken, r.Err(), "a failed read says nothing about the pickle")
		}
	}
	r := NewStreamReader(iotest.ErrReader(broken), 100)
	require.False(t, r.More())
	require.Equal(t, broken, r.Err())
}

func TestAStreamsArgumentsHaveALimit(t *testing.T) {
	for in, want := range map[string]error{
		"C\x0512345.": nil, "C\x06123456.": ErrTooLong, "\x8e\xff\xff\xff\xff\xff\xff\xff\xff": ErrTooLong,
		"V12345\n.": nil, "V123456\n.": ErrTooLong, "c12\n45\n.": nil, "c123\n56\n.": ErrTooLong,
	} {
		r := NewStreamReader(strings.NewReader(in), 5)
		walk(r)
		require.Equal(t, want, r.Err(), "%q", in)
	}
}

func TestTheFirstFailureIsFinal(t *testing.T) {
	first := errors.New("first")
	for _, r := range readers([]byte("NK\x01V\n.")) {
		r.Next()
		r.Fail(first)
		r.Fail(errors.New("second"))
		op, arg := r.Next()
		require.Zero(t, op)
		require.Nil(t, arg)
		require.Zero(t, r.Size(OpBinInt))
		require.Nil(t, r.Arg(OpUnicode))
		require.False(t, r.More())
		require.Equal(t, first, r.Err())
		require.EqualValues(t, 1, r.Offset())
	}
}

func TestWalkingBytesDoesNotAllocate(t *testing.T) {
	for _, s := range samples(t) {
		require.Zero(t, testing.AllocsPerRun(10, func() {
			for r := NewReader(s.pickle); r.More(); {
				r.Next()
			}
		}), s.Name)
	}
}

func FuzzReader(f *testing.F) {
	for _, s := range samples(f) {
		f.Add(s.pickle)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		both := readers(b)
		offsets, ops := walk(both[0])
		streamOffsets, streamOps := walk(both[1])
		require.Equal(t, offsets, streamOffsets)
		require.Equal(t, ops, streamOps)
		if both[1].Err() == ErrTooLong {
			require.Equal(t, ErrTruncated, both[0].Err())
			return
		}
		require.Equal(t, both[0].Err(), both[1].Err())
		require.Equal(t, both[0].Offset(), both[1].Offset())
	})
}
