package pickle

import (
	"bytes"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A class, then {"list": [1], "self": the dict, "to": a reference, "in": an instance with the state {7: another}}.
const twoPickles = "\x80\x03cm\nC\nq\x00." +
	"\x80\x03}q\x01(X\x04\x00\x00\x00list]K\x01aU\x04selfh\x01C\x02toU\x01aQ" +
	"U\x02inh\x00)\x81}L7L\nU\x01bQsbu."

func TestAnOutlineHasKeysAttributesAndReferences(t *testing.T) {
	all, err := new(Workspace).Outline([]byte(twoPickles), 2, math.MaxInt)
	require.NoError(t, err)
	state := all[1].(*Object)
	require.Same(t, state, state.Items[3])
	state.Items[3] = nil
	require.Equal(t, []any{"list", &Object{Class: "list", Elements: []any{int64(1)}}, "self", nil, "to", Persistent(0),
		"in", &Object{Class: "m.C", Args: Tuple{},
			State: &Object{Class: "dict", Items: []any{int64(7), Persistent(1)}}}}, state.Items)
}

func TestShortenDropsLongStringsAndFrames(t *testing.T) {
	long := "X\x00\x00\x01\x00" + strings.Repeat("x", 1<<16)
	const frame = "\x95\x09\x00\x01\x00\x00\x00\x00\x00"
	whole := "\x80\x04" + frame + "(" + long + "U\x01aQt.rest"
	short, dropped, err := Shorten(strings.NewReader(whole), 1, 20)
	require.NoError(t, err)
	require.Equal(t, "\x80\x04(NU\x01aQt.", string(short))
	want, _ := new(Workspace).Outline([]byte(whole), 1, math.MaxInt)
	got, _ := new(Workspace).Outline(short, 1, math.MaxInt, dropped...)
	require.EqualExportedValues(t, want[0].(Tuple)[0], got[0].(Tuple)[0], "both describe the same long string")

	_, _, err = Shorten(strings.NewReader(twoPickles), 2, 20)
	require.ErrorIs(t, err, ErrTooLong)
	_, _, err = Shorten(strings.NewReader(long[:100]), 1, 20)
	require.ErrorIs(t, err, ErrTruncated)
}

func FuzzOutline(f *testing.F) {
	f.Add([]byte(twoPickles))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := new(Workspace).Outline(b, 2, math.MaxInt); err != nil {
			return
		}
		short, _, err := Shorten(bytes.NewReader(b), 2, len(b))
		require.NoError(t, err)
		_, err = new(Workspace).Outline(short, 2, math.MaxInt)
		require.NoError(t, err)
	})
}
