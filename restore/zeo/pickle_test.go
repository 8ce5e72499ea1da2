package zeo

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// What the encoder of the real server writes for a value (ZEO: encoder in asyncio/marshal.py).
func TestValuesArePickledAsPythonDoes(t *testing.T) {
	many := make(list, 1001)
	for i := range many {
		many[i] = 7
	}
	for _, c := range []struct {
		value any
		want  string
	}{
		{nil, "N"}, {true, "\x88"}, {false, "\x89"}, {0, "K\x00"}, {255, "K\xff"}, {256, "M\x00\x01"},
		{65535, "M\xff\xff"}, {65536, "J\x00\x00\x01\x00"},
		{-1, "J\xff\xff\xff\xff"}, {1<<31 - 1, "J\xff\xff\xff\x7f"},
		{1 << 31, "\x8a\x05\x00\x00\x00\x80\x00"}, {1 << 40, "\x8a\x06\x00\x00\x00\x00\x00\x01"},
		{-1 << 31, "J\x00\x00\x00\x80"}, {1.5, "G?\xf8\x00\x00\x00\x00\x00\x00"}, {"hé", "X\x03\x00\x00\x00h\xc3\xa9"},
		{[]byte{}, "C\x00"}, {make([]byte, 300), "B,\x01\x00\x00" + strings.Repeat("\x00", 300)},
		{filestorage.TID(258), "C\x08\x00\x00\x00\x00\x00\x00\x01\x02"},
		{tuple{}, ")"}, {tuple{1}, "K\x01\x85"}, {tuple{1, 2}, "K\x01K\x02\x86"},
		{tuple{1, 2, 3}, "K\x01K\x02K\x03\x87"},
		{tuple{1, 2, 3, 4}, "(K\x01K\x02K\x03K\x04t"}, {list{}, "]"},
		{list{1}, "]K\x01a"}, {list{0, 1}, "](K\x00K\x01e"},
		{many, "](" + strings.Repeat("K\x07", 1000) + "e(K\x07e"}, {dict{}, "}"},
		{dict{{"a", 1}}, "}X\x01\x00\x00\x00aK\x01s"},
		{dict{{"a", 1}, {"b", 2}}, "}(X\x01\x00\x00\x00aK\x01X\x01\x00\x00\x00bK\x02u"},
	} {
		got := appendValue(nil, c.value)
		require.Equal(t, c.want, string(got), "%v", c.value)
		back, err := pickle.Decode(append(got, pickle.OpStop))
		require.NoError(t, err, "%v", c.value)
		require.Equal(t, got, appendValue(nil, back), "%v", c.value)
	}
}

func TestAMessageHasItsLength(t *testing.T) {
	got := appendMessage([]byte("before"), tuple{filestorage.OID(1), filestorage.TID(2)}, 0, ".reply", nil)
	require.Equal(t, "before\x00\x00\x00\x28\x80\x03(C\x08\x00\x00\x00\x00\x00\x00\x00\x01C\x08"+
		"\x00\x00\x00\x00\x00\x00\x00\x02\x86K\x00X\x06\x00\x00\x00.replyNt.", string(got))
}

func TestTheFilterOfZopesUndoForm(t *testing.T) {
	const filter = "\x80\x03}X\x09\x00\x00\x00user_namecZopeUndo.Prefix\nPrefix\n)\x81}(X\x06\x00\x00\x00" +
		"lengthK\x03X\x04\x00\x00\x00path](X\x00\x00\x00\x00X\x01\x00\x00\x00aX\x01\x00\x00\x00beubs."
	_, err := pickle.Decode([]byte(strings.Replace(filter, "path", "name", 1)), prefixClass{})
	require.ErrorIs(t, err, pickle.ErrNotPlain, "a prefix without a path")
	m, err := pickle.Decode([]byte(filter), prefixClass{})
	require.NoError(t, err)
	for user, want := range map[string]bool{"/a/b admin": true, "/a/b/c admin": true, "/a admin": false,
		"/a/c x": false, "": false} {
		require.Equal(t, want, matches(dict{{"user_name", []byte(user)}}, m.(dict)), user)
	}
}

func FuzzDecode(f *testing.F) {
	for _, v := range []any{nil, tuple{int64(1), "a", []byte("b"), list{1.5, true}},
		dict{{"k", dict{{int64(1), nil}}}}} {
		f.Add(append(appendValue([]byte{pickle.OpProto, 3}, v), pickle.OpStop))
	}
	f.Add([]byte("\x80\x04\x95\x07\x00\x00\x00\x00\x00\x00\x00}\x94\x8c\x01a\x94h\x01s."))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := pickle.Decode(slices.Clone(b))
		if err != nil {
			return
		}
		again := append(appendValue(nil, v), pickle.OpStop)
		back, err := pickle.Decode(again)
		require.NoError(t, err)
		require.Equal(t, again, append(appendValue(nil, back), pickle.OpStop))
	})
}
