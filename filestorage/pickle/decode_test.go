package pickle

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// box is an instance of a class whose state is an int.
type box struct{ n int64 }

func (box) WithState(state any) (Instance, bool) {
	n, ok := state.(int64)
	return box{n}, ok
}

type boxClass struct{}

func (boxClass) Global() string { return "app\nBox" }
func (boxClass) New() Instance  { return box{} }

var decoded = map[string]any{
	"N.": nil, "\x88.": true, "K\xff.": int64(255), "M\xff\xff.": int64(65535), "J\xff\xff\xff\xff.": int64(-1),
	"\x8a\x00.": int64(0), "\x8a\x02\x00\x80.": int64(-32768), "G?\xf8\x00\x00\x00\x00\x00\x00.": 1.5,
	"U\x01a.": "a", "X\x02\x00\x00\x00\xc3\xa9.": "é", "C\x00.": []byte{}, "N.rest": nil,
	"U\x01\xe9.": []byte{0xe9}, "I1\n.": int64(1), "I01\n.": true, "I00\n.": false, "L-7L\n.": int64(-7),

	")]}\x87.":                     Tuple{Tuple{}, List(nil), Dict(nil)},
	"(C\x01aq\x07h\x07t.":          Tuple{[]byte("a"), []byte("a")},
	"]Na(\x88\x89e.":               List{nil, true, false},
	"}K\x01Ns(U\x01a\x88u.":        Dict{{int64(1), nil}, {"a", true}},
	"capp\nBox\n)\x81q\x00K\x07b.": box{7},
	"\x80\x04\x95\x0a\x00\x00\x00\x00\x00\x00\x00}\x94\x8c\x01a\x94h\x01s.": Dict{{"a", "a"}},
}

func TestDecode(t *testing.T) {
	for in, want := range decoded {
		got, err := Decode([]byte(in), boxClass{})
		require.NoError(t, err, "%q", in)
		require.Equal(t, want, got, "%q", in)
	}
}

func TestWhatIsNoPlainValueIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		in   string
		want error
	}{
		"a function":             {"\x80\x03cos\nsystem\nX\x02\x00\x00\x00id\x85R.", ErrNotPlain},
		"an exception":           {"\x80\x03cbuiltins\nValueError\n)R.", ErrNotPlain},
		"a prefix":               {"\x80\x03cZopeUndo.Prefix\nPrefix\n)\x81.", ErrNotPlain},
		"a list within itself":   {"\x80\x03]q\x00h\x00a.", ErrNotPlain},
		"a list twice":           {"\x80\x03]q\x00h\x00\x86.", ErrNotPlain},
		"an empty stack":         {"\x80\x03.", ErrNotPlain},
		"a length too long":      {"\x80\x03B\xff\xff\xff\xff.", ErrTruncated},
		"no end":                 {"\x80\x03K\x01", ErrTruncated},
		"a number of 9 bytes":    {"\x80\x03\x8a\x09123456789.", ErrNotPlain},
		"bytes as a key":         {"}U\x01\xe9K\x01s.", ErrNotPlain},
		"a list as a key":        {"}]K\x01s.", ErrNotPlain},
		"a key without a value":  {"}(K\x01u.", ErrNotPlain},
		"a value below the mark": {"N(\x85.", ErrNotPlain},
		"an empty memo":          {"h\x00.", ErrNotPlain},
		"a number as text":       {"F1.5\n.", ErrNotPlain},
		"too many digits":        {"L9223372036854775808L\n.", ErrNotPlain},
		"no opcode":              {"\xff.", ErrOpcode},
		"a call of a class":      {"capp\nBox\n)R.", ErrNotPlain},
		"an instance twice":      {"capp\nBox\n)\x81q\x00h\x00\x86.", ErrNotPlain},
		"a refused state":        {"capp\nBox\n)\x81Nb.", ErrNotPlain},
		"a state of a list":      {"]K\x01b.", ErrNotPlain},
		"an instance of None":    {"N)\x81.", ErrNotPlain},
	} {
		for _, classes := range [][]Class{nil, {boxClass{}}} {
			v, err := Decode([]byte(c.in), classes...)
			require.ErrorIs(t, err, c.want, name)
			require.Nil(t, v, name)
		}
	}
}

func TestIntsComeBack(t *testing.T) {
	for shift := range 64 {
		for _, n := range []int64{math.MaxInt64 >> shift, math.MaxInt64>>shift + 1, math.MinInt64 >> shift} {
			got, err := Decode(append(AppendInt(nil, n), OpStop))
			require.NoError(t, err)
			require.Equal(t, n, got)
		}
	}
}

// size counts the values in v.
func size(v any) int {
	n := 1
	switch v := v.(type) {
	case Tuple:
		return size(List(v))
	case List:
		for _, e := range v {
			n += size(e)
		}
	case Dict:
		for _, i := range v {
			n += size(i.Key) + size(i.Value)
		}
	}
	return n
}

func FuzzDecode(f *testing.F) {
	for in := range decoded {
		f.Add([]byte(in))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := Decode(b, boxClass{}); err == nil {
			require.Less(t, size(v), len(b), "more values than opcodes")
		}
	})
}

// The pickle is a request of a ZEO client.
func BenchmarkDecode(b *testing.B) {
	in := []byte("\x80\x03(K\x07\x89X\x0a\x00\x00\x00loadSerialC\x0812345678C\x0812345678\x86t.")
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Decode(in, boxClass{}); err != nil {
			b.Fatal(err)
		}
	}
}
