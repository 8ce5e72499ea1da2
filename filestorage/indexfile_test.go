package filestorage

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"zodbrepl/internal/sys/durable"

	"github.com/stretchr/testify/require"
)

const (
	goodPos    = "\x80\x03K\xc8."
	goodBucket = "\x80\x03C\x06\x00\x00\x00\x00\x00\x00C\x08\x00\x01\x00\x00\x00\x00\x00\x34\x86."
	goodEnd    = "\x80\x03N."
)

func TestReadIndexReadsEveryFormOfAPosition(t *testing.T) {
	for pos, in := range map[int64]string{
		200: "K\xc8", 456: "M\xc8\x01", 70000: "Jp\x11\x01\x00", 5_000_000_001: "\x8a\x05\x01\xf2\x05*\x01",
	} {
		x, got, err := ReadIndex(strings.NewReader("\x80\x03"+in+"."+goodBucket+goodEnd), "Data.fs.index")
		require.NoError(t, err)
		require.Equal(t, pos, got)
		require.Equal(t, map[OID]int64{1: 52}, maps.Collect(x.All()))
	}
}

func TestReadIndexRefusesOtherBytes(t *testing.T) {
	const (
		prefix = "\x80\x03C\x06\x00\x00\x00\x00\x00\x00"
		at52   = "\x00\x00\x00\x00\x00\x34"
		two    = prefix + "C\x10%s" + at52 + at52 + "\x86." + goodEnd
	)
	bucket := func(old, new string) string { return goodPos + strings.Replace(goodBucket, old, new, 1) + goodEnd }
	for name, c := range map[string]struct{ in, want string }{
		"an empty file":                        {"", "the file is truncated"},
		"only a position":                      {goodPos, "the file is truncated"},
		"no end":                               {goodPos + goodBucket, "the file is truncated"},
		"bytes after the end":                  {goodPos + goodEnd + "x", "after the end"},
		"another protocol":                     {"\x80\x04K\xc8.", "protocol 4"},
		"text":                                 {"text", "where a pickle begins"},
		"a dictionary, before ZODB 3.10":       {"}(U\x05index}U\x03posK\xc8u.", "where a pickle begins"},
		"a call of a function":                 {"\x80\x03cos\nsystem\n(U\x02lstR.", "no position"},
		"a position beyond all files":          {"\x80\x03\x8a\x07\x00\x00\x00\x00\x00\x00\x01.N.", "impossible"},
		"a negative position":                  {"\x80\x03J\xff\xff\xff\xff.N.", "impossible"},
		"a negative long position":             {"\x80\x03\x8a\x03\x00\x00\xff.N.", "impossible"},
		"a position of nine bytes":             {"\x80\x03\x8a\x09123456789.N.", "9 bytes"},
		"a position of two values":             {"\x80\x03K\xc8K\xc8.N.", "where the position's pickle ends"},
		"a prefix of five bytes":               {bucket("C\x06\x00", "C\x05"), "5 bytes, not 6"},
		"a bucket of nine bytes":               {bucket("C\x08\x00", "C\x09\x00\x00"), "9 bytes"},
		"an empty bucket":                      {goodPos + prefix + "C\x00\x86." + goodEnd, "0 bytes"},
		"a bucket of a forged length":          {goodPos + prefix + "B\xff\xff\xff\xff\x86.", "more than an index"},
		"a bucket twice":                       {goodPos + goodBucket + goodBucket + goodEnd, "not in order"},
		"oids not in order":                    {goodPos + fmt.Sprintf(two, "\x00\x02\x00\x01"), "not in order"},
		"an oid twice in a bucket":             {goodPos + fmt.Sprintf(two, "\x00\x01\x00\x01"), "not in order"},
		"a position of an object at the end":   {bucket("\x34", "\xc8"), "is at 200"},
		"a position of an object in the magic": {bucket("\x34", "\x03"), "is at 3"},
		"a bucket without its end":             {bucket("\x86.", "\x87."), "where a bucket's tuple ends"},
		"a bucket with a third value":          {bucket("\x86.", "\x86N"), "where a bucket's pickle ends"},
		"a mark without its tuple":             {bucket("C\x06", "(C\x06"), "where bytes begin"},
		"an end without a stop":                {goodPos + "\x80\x03NN", "where the last pickle ends"},
		"a bucket of a number":                 {goodPos + "\x80\x03K\x01", "where bytes begin"},
	} {
		t.Run(name, func(t *testing.T) {
			memory := allocated(func() {
				_, _, err := ReadIndex(strings.NewReader(c.in), "Data.fs.index")
				require.ErrorIs(t, err, ErrBadIndex)
				require.ErrorContains(t, err, c.want)
				require.ErrorContains(t, err, "Data.fs.index: at offset ")
			})
			require.Less(t, memory, uint64(1<<20))
		})
	}
	_, _, err := ReadIndex(iotest.ErrReader(errBroken), "Data.fs.index")
	require.ErrorIs(t, err, errBroken)
	require.NotErrorIs(t, err, ErrBadIndex, "a disk that fails proves nothing about the index")
}

func TestAnIndexCutAnywhereIsRefused(t *testing.T) {
	whole := goodPos + goodBucket + goodEnd
	for n := range whole {
		_, _, err := ReadIndex(strings.NewReader(whole[:n]), "Data.fs.index")
		require.ErrorIs(t, err, ErrBadIndex)
		broken := io.MultiReader(strings.NewReader(whole[:n]), iotest.ErrReader(errBroken))
		_, _, err = ReadIndex(broken, "Data.fs.index")
		require.ErrorIs(t, err, errBroken)
	}
	_, _, err := ReadIndex(iotest.OneByteReader(strings.NewReader(whole)), "Data.fs.index")
	require.NoError(t, err)
}

// fsIndex.save of ZODB 6.4 wrote these bytes.
func TestPositionsArePickledAsPythonDoes(t *testing.T) {
	for pos, want := range map[int64]string{
		4: "K\x04", 255: "K\xff", 256: "M\x00\x01", 300: "M\x2c\x01", 65535: "M\xff\xff", 70000: "Jp\x11\x01\x00",
		1<<31 - 1: "J\xff\xff\xff\x7f", 1 << 31: "\x8a\x05\x00\x00\x00\x80\x00",
		1 << 32: "\x8a\x05\x00\x00\x00\x00\x01", 1 << 40: "\x8a\x06\x00\x00\x00\x00\x00\x01",
		1 << 47: "\x8a\x07\x00\x00\x00\x00\x00\x80\x00",
	} {
		var b bytes.Buffer
		require.NoError(t, WriteIndex(&b, &Index{}, pos))
		require.Equal(t, "\x80\x03"+want+"."+goodEnd, b.String(), "%d", pos)
		_, got, err := ReadIndex(&b, "Data.fs.index")
		require.NoError(t, err)
		require.Equal(t, pos, got)
	}
}

func TestPositionsThatDoNotFitAreNotWritten(t *testing.T) {
	x := &Index{}
	for _, pos := range []int64{-1, 1 << 48} {
		require.Error(t, WriteIndex(io.Discard, x, pos))
		y := &Index{}
		y.Set(1, pos)
		require.ErrorContains(t, WriteIndex(io.Discard, y, 100), "does not fit")
	}
}

type brokenWriter struct{ left int }

func (w *brokenWriter) Write(p []byte) (int, error) {
	if w.left -= len(p); w.left < 0 {
		return 0, errBroken
	}
	return len(p), nil
}

func TestWriteErrorsAreReported(t *testing.T) {
	x := &Index{}
	for i := range 200_000 {
		x.Set(OID(i), 52)
	}
	for _, n := range []int{0, 100, 1 << 20} {
		require.ErrorIs(t, WriteIndex(&brokenWriter{n}, x, 100), errBroken)
	}
}

func TestSaveIndex(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "Data.fs.index")
	names := func() (names []string) {
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names
	}
	x := &Index{}
	x.Set(1, 52)
	left := bytes.Repeat([]byte("left over"), 100)
	require.NoError(t, os.WriteFile(path+durable.TempSuffix, left, 0o600), "of a crash")
	require.NoError(t, SaveIndex(path, x, 200))
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, goodPos+goodBucket+goodEnd, string(b))
	require.Equal(t, []string{"Data.fs.index"}, names())

	x.Set(2, 1<<50)
	require.ErrorContains(t, SaveIndex(path, x, 200), path)
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, b, after, "a failure leaves what was there")
	require.Equal(t, []string{"Data.fs.index"}, names(), "and nothing else")

	require.NoError(t, os.Remove(path))
	require.NoError(t, os.Mkdir(path, 0o700))
	x.Set(2, 52)
	require.Error(t, SaveIndex(path, x, 200), "a directory is in the way")
	require.Equal(t, []string{"Data.fs.index"}, names())
	require.ErrorIs(t, SaveIndex(filepath.Join(dir, "no", "Data.fs.index"), x, 200), fs.ErrNotExist)
}
