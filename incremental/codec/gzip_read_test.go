package codec

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// ours is one member as we write it.
func ours(raw []byte) []byte {
	var b bytes.Buffer
	if err := compressMember(raw, &b, gzipLevel); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// claiming is a member of which the stored size was changed.
func claiming(raw []byte, n int) []byte {
	b := ours(raw)
	binary.LittleEndian.PutUint32(b[memberField:], uint32(n))
	return b
}

func ourGzip(r io.Reader) (io.ReadCloser, error) { return Gzip{}.NewReader(r, 0) }

func plainGzip(r io.Reader) (io.ReadCloser, error) {
	z, err := gzip.NewReader(bufio.NewReader(r))
	switch err {
	case nil:
		return z, nil
	case io.EOF:
		return nil, errors.New("the gzip file is empty")
	}
	return nil, err
}

type made struct {
	raw []byte
	err error
}

// readWith reads at most limit raw bytes.
func readWith(open func(io.Reader) (io.ReadCloser, error), r io.Reader, limit int64) made {
	z, err := open(r)
	if err != nil {
		return made{err: err}
	}
	defer z.Close()
	raw, err := io.ReadAll(io.LimitReader(z, limit))
	return made{raw, err}
}

// sameAsPlain reads what source makes with our reader and with the plain one: the same bytes, then the same error.
func sameAsPlain(t testing.TB, source func() io.Reader, limit int64, what string, args ...any) made {
	t.Helper()
	what = fmt.Sprintf(what, args...)
	want := readWith(plainGzip, source(), limit)
	got := readWith(ourGzip, source(), limit)
	require.Equal(t, want.err, got.err, what)
	require.True(t, bytes.Equal(want.raw, got.raw), "%s: %d bytes wanted, %d there", what, len(want.raw), len(got.raw))
	return got
}

// failingOnce is an error, then nothing.
type failingOnce struct{ failed bool }

func (f *failingOnce) Read([]byte) (int, error) {
	if f.failed {
		return 0, io.EOF
	}
	f.failed = true
	return 0, testkit.ErrBroken
}

const noLimit = 1 << 40

func TestGzipThatIsTruncatedOrDamagedReadsAsWithThePlainReader(t *testing.T) {
	testkit.Cores(t, 2)
	var whole []byte
	for _, n := range []int{40, 0, 300, 7} {
		whole = append(whole, ours(testkit.Text(n))...)
	}
	with := func(b []byte) func() io.Reader { return func() io.Reader { return bytes.NewReader(b) } }
	for n := 0; n < len(whole); n += testkit.Size(3, 1) {
		sameAsPlain(t, with(whole[:n]), noLimit, "cut at %d", n)
		sameAsPlain(t, with(append(bytes.Clone(whole[:n]), whole[n+1:]...)), noLimit, "without byte %d", n)
		sameAsPlain(t, func() io.Reader {
			return io.MultiReader(bytes.NewReader(whole[:n]), iotest.ErrReader(testkit.ErrBroken))
		}, noLimit, "unreadable from %d on", n)
		sameAsPlain(t, func() io.Reader {
			return io.MultiReader(bytes.NewReader(whole[:n]), &failingOnce{}, bytes.NewReader(whole[n:]))
		}, noLimit, "unreadable once at %d", n)
		got := sameAsPlain(t, func() io.Reader {
			return iotest.DataErrReader(io.MultiReader(bytes.NewReader(whole[:n]),
				iotest.ErrReader(testkit.ErrBroken)))
		}, noLimit, "unreadable from %d on, told with the last bytes", n)
		require.ErrorIs(t, got.err, testkit.ErrBroken)
		sameAsPlain(t, func() io.Reader { return iotest.OneByteReader(bytes.NewReader(whole[:n])) }, noLimit,
			"byte for byte up to %d", n)
	}
	wrong, step := 0, testkit.Size(7, 1)
	for bit := 0; bit < 8*len(whole); bit += step {
		bad := bytes.Clone(whole)
		bad[bit/8] ^= 1 << (bit % 8)
		if got := sameAsPlain(t, with(bad), noLimit, "bit %d", bit); got.err != nil {
			wrong++
		}
	}
	require.Greater(t, wrong, 4*len(whole)/step)
}

func TestGzipOfEveryKindReadsAsWithThePlainReader(t *testing.T) {
	testkit.Cores(t, 2)
	one, two, three := ours(testkit.Text(500)), ours(testkit.Text(60)), ours(testkit.Text(9))
	name := testkit.ForeignGzip(testkit.Text(70), gzip.Header{Name: "Data.fs", Comment: "repozo"})
	tests := map[string][][]byte{
		"nothing":                                 {},
		"garbage alone":                           {[]byte("garbage, and more than a header has")},
		"garbage after the end":                   {one, two, []byte("garbage")},
		"a zero after the end":                    {one, two, {0}},
		"zeros after the end":                     {one, two, make([]byte, 1000)},
		"half a header after the end":             {one, two, three[:9]},
		"a header and nothing else after the end": {one, two, three[:memberHeader]},
		"a header that claims what is not there":  {one, two, claiming(nil, maxStored)[:memberHeader]},
		"a member that claims garbage after it": {one, claiming(testkit.Text(60), len(two)+30),
			bytes.Repeat([]byte("?"), 30), three},
		"another extra field": {one,
			testkit.ForeignGzip(testkit.Text(50), gzip.Header{Extra: []byte("ZX\x04\x00\x30\x00\x00\x00")}), two},
		"an extra field of another length": {one,
			testkit.ForeignGzip(testkit.Text(50), gzip.Header{Extra: []byte("ZR\x04\x00\x30\x00\x00\x00ab\x00\x00")}),
			two},
		"a member that holds members":     {one, ours(slices.Concat(two, three)), two},
		"a member as large as they get":   {one, ours(testkit.Text(MemberSize)), two},
		"a member one byte larger":        {one, ours(testkit.Text(MemberSize + 1)), two},
		"a member of many times the size": {one, two, ours(make([]byte, 5*MemberSize)), three},
		"a large member that is damaged":  {one, ours(make([]byte, 5*MemberSize))[:5000], three},
	}
	for _, claim := range []int{0, 1, memberHeader, minStored - 1, minStored, len(two) - 8, len(two) - 1,
		len(two) + 1, len(two) + memberHeader,
		len(two) + len(three), len(two) + len(three) + 1, maxStored, maxStored + 1, 1<<31 - 1, 1<<32 - 1} {
		lie := claiming(testkit.Text(60), claim)
		tests[fmt.Sprintf("the first claims %d", claim)] = [][]byte{lie, three, one}
		tests[fmt.Sprintf("the second claims %d", claim)] = [][]byte{one, lie, three, one}
		tests[fmt.Sprintf("the last claims %d", claim)] = [][]byte{one, three, lie}
		tests[fmt.Sprintf("the last claims %d, then garbage", claim)] = [][]byte{one, three, lie, []byte("garbage")}
		tests[fmt.Sprintf("all claim %d", claim)] = [][]byte{lie, lie, lie, lie, lie, lie}
	}
	for i := range 1 << 5 {
		var mix [][]byte
		for k := range 5 {
			mix = append(mix, [][]byte{two, name}[i>>k&1])
		}
		tests[fmt.Sprintf("ours and foreign members, mix %05b", i)] = mix
	}
	for what, parts := range tests {
		b := slices.Concat(parts...)
		for _, limit := range []int64{noLimit, 1, 61, 570} {
			sameAsPlain(t, func() io.Reader { return bytes.NewReader(b) }, limit, "%s, up to %d", what, limit)
		}
	}
}

func TestGzipMembersAreUnpackedSideBySide(t *testing.T) {
	var raw, b []byte
	const piece = 256 << 10
	for part := range slices.Chunk(testkit.Noise(14*piece+5), piece) {
		raw, b = append(raw, part...), append(b, ours(part)...)
	}
	for _, n := range []int{1, 2, 4, 20} {
		t.Run(fmt.Sprintf("%d cores", n), func(t *testing.T) {
			testkit.Cores(t, n)
			var seen bytes.Buffer
			r, err := Gzip{}.NewReader(io.TeeReader(bytes.NewReader(b), &seen), 0)
			require.NoError(t, err)
			defer r.Close()
			g := r.(*pieceReader)
			first := make([]byte, 1)
			_, err = io.ReadFull(r, first)
			require.NoError(t, err)
			beside := min(n, gzipReadJobs)
			if n == 1 {
				beside = 0
			}
			require.Len(t, g.queue, beside, "beside the one that is given out")
			require.LessOrEqual(t, seen.Len(), (min(n, gzipReadJobs)+2)*piece+storedBuffer, "no more is read ahead")
			rest, err := io.ReadAll(r)
			require.NoError(t, err)
			testkit.RequireSame(t, raw, append(first, rest...))
			require.Nil(t, g.tail)
			testkit.RequireSame(t, b, seen.Bytes())
			k, err := r.Read(first)
			require.Zero(t, k)
			require.Equal(t, io.EOF, err, "again and again")
		})
	}
}

// What we write must not take the slow way without anybody seeing it. A member that gzip cannot make smaller is as
// large as stored ones get.
func TestTheLargestMembersAreNotReadTheSlowWay(t *testing.T) {
	raw := testkit.Noise(3*MemberSize + 1)
	r, err := Gzip{}.NewReader(bytes.NewReader(stored(t, Gzip{}, raw, len(raw))), 0)
	require.NoError(t, err)
	got, err := io.ReadAll(r)
	require.NoError(t, err)
	testkit.RequireSame(t, raw, got)
	require.Nil(t, r.(*pieceReader).tail)
}

func TestAForgedGzipMemberIsNotUnpackedBeyondItsBound(t *testing.T) {
	testkit.Cores(t, 1)
	bomb := ours(make([]byte, testkit.Size(3, 60)*MemberSize))
	require.LessOrEqual(t, len(bomb), maxStored)
	r, err := Gzip{}.NewReader(bytes.NewReader(slices.Concat(bomb, bomb, bomb)), 0)
	require.NoError(t, err)
	defer r.Close()
	g := r.(*pieceReader)
	g.begin()
	g.begin()
	require.Len(t, g.queue, 2)
	for _, u := range g.queue {
		<-u.done
		require.LessOrEqual(t, len(u.raw), MemberSize)
		require.ErrorIs(t, u.err, errNotAsClaimed)
	}
	for _, claim := range []int{0, minStored - 1, maxStored + 1, 1<<32 - 1} {
		r, err := Gzip{}.NewReader(bytes.NewReader(claiming(testkit.Text(100), claim)), 0)
		require.NoError(t, err)
		require.NotNil(t, r.(*pieceReader).tail, "claims %d", claim)
	}
}

func TestAGzipReaderThatIsClosedHasNothingUnderWay(t *testing.T) {
	testkit.Cores(t, 4)
	raw := compressible(6 * MemberSize)
	b := stored(t, Gzip{}, raw, len(raw))
	broken := bytes.Clone(b)
	broken[len(b)/2] ^= 1
	for _, file := range [][]byte{b, broken, testkit.ForeignGzip(raw, gzip.Header{})} {
		for _, n := range []int64{0, 1, MemberSize, MemberSize + 1, 3*MemberSize + 1, 7 * MemberSize} {
			r, err := Gzip{}.NewReader(bytes.NewReader(file), 0)
			require.NoError(t, err)
			_, _ = io.CopyN(io.Discard, r, n)
			under := slices.Clone(r.(*pieceReader).queue)
			require.NoError(t, r.Close())
			for _, u := range under {
				select {
				case <-u.done:
				default:
					require.Fail(t, "a goroutine is left")
				}
			}
			k, err := r.Read(make([]byte, 10))
			require.Zero(t, k)
			require.ErrorIs(t, err, errClosed)
			require.NoError(t, r.Close(), "twice is well")
		}
	}
}

// The memory of reading does not depend on the size.
func TestGzipIsReadInBoundedMemory(t *testing.T) {
	member := ours(testkit.Noise(MemberSize))
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapSys
	}
	var members []io.Reader
	for range 60 {
		members = append(members, bytes.NewReader(member))
	}
	base := heap()
	r, err := Gzip{}.NewReader(io.MultiReader(members...), 0)
	require.NoError(t, err)
	n, err := io.Copy(io.Discard, r)
	require.NoError(t, err)
	require.EqualValues(t, 60*MemberSize, n)
	require.Less(t, heap(), base+uint64(48<<20)*uint64(min(runtime.GOMAXPROCS(0), gzipReadJobs)/2+1),
		"120 MiB went through")
}
