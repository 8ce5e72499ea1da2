package codec

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"runtime"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func stored(t testing.TB, c Codec, raw []byte, piece int) []byte {
	t.Helper()
	var b bytes.Buffer
	w := c.NewWriter(&b, Effort{})
	for len(raw) > 0 {
		n := min(piece, len(raw))
		k, err := w.Write(raw[:n])
		require.NoError(t, err)
		require.Equal(t, n, k)
		raw = raw[n:]
	}
	require.NoError(t, w.Close())
	return b.Bytes()
}

// compressible returns n bytes for a test that needs many pieces, whatever they hold. Under -short one stretch of text
// is repeated, which encodes and decodes many times faster.
func compressible(n int) []byte {
	stretch := testkit.Text(testkit.Size(min(n, 1001), n))
	return bytes.Repeat(stretch, (n+len(stretch)-1)/len(stretch))[:n]
}

func TestGzipMembers(t *testing.T) {
	sizes := []int{0, 1, 100, MemberSize, MemberSize + 1}
	for _, size := range testkit.Size(sizes, append(sizes, MemberSize-1, 5*MemberSize, 5*MemberSize+17)) {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			raw := testkit.Text(size)
			b := stored(t, Gzip{}, raw, 1<<20)
			r, err := Gzip{}.NewReader(bytes.NewReader(b), 0)
			require.NoError(t, err)
			got, err := io.ReadAll(r)
			require.NoError(t, err)
			testkit.RequireSame(t, raw, got)

			std, err := gzip.NewReader(bytes.NewReader(b))
			require.NoError(t, err)
			got, err = io.ReadAll(std)
			require.NoError(t, err)
			testkit.RequireSame(t, raw, got)

			// From member to member by the extra field, without unpacking. The trailer tells CRC and raw size.
			members, total := 0, 0
			for rest := b; len(rest) > 0; members++ {
				require.Equal(t, []byte{0x1f, 0x8b, 8, 4, 0, 0, 0, 0}, rest[:8], "FEXTRA and nothing else; no time")
				require.Equal(t, []byte{8, 0, 'Z', 'R', 4, 0}, rest[10:16])
				n := int(binary.LittleEndian.Uint32(rest[memberField:]))
				require.LessOrEqual(t, n, len(rest))
				k := int(binary.LittleEndian.Uint32(rest[n-4:]))
				require.LessOrEqual(t, k, MemberSize)
				require.Equal(t, crc32.ChecksumIEEE(raw[total:total+k]), binary.LittleEndian.Uint32(rest[n-8:]))
				total += k
				rest = rest[n:]
			}
			require.Equal(t, size, total)
			require.Equal(t, max(1, (size+MemberSize-1)/MemberSize), members)
		})
	}
}

func TestGzipIsTheSameOnEveryHost(t *testing.T) {
	raw := testkit.Text(testkit.Size(1, 3)*MemberSize + 5)
	want := stored(t, Gzip{}, raw, len(raw))
	for _, cores := range []int{1, 2, 7} {
		was := runtime.GOMAXPROCS(cores)
		for _, piece := range testkit.Size([]int{333333}, []int{1 << 20, 333333, MemberSize}) {
			testkit.RequireSame(t, want, stored(t, Gzip{}, raw, piece))
		}
		runtime.GOMAXPROCS(was)
	}
}

func TestGzipToAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw := testkit.Text(MemberSize)
		for _, room := range testkit.Size([]int{0, 100}, []int{0, 1, 100, MemberSize / 4, MemberSize}) {
			w := Gzip{}.NewWriter(&testkit.FullAfter{N: room}, Effort{})
			var failed error
			// Far more than is ever under way: it must not continue for ever.
			for i := 0; i < 100 && failed == nil; i++ {
				_, failed = w.Write(raw[:MemberSize])
			}
			require.ErrorIs(t, failed, testkit.ErrFull)
			require.ErrorIs(t, w.Close(), testkit.ErrFull)

			w = Gzip{}.NewWriter(&testkit.FullAfter{N: 0}, Effort{})
			_, err := w.Write([]byte("little"))
			require.NoError(t, err, "nothing was written out yet")
			require.ErrorIs(t, w.Close(), testkit.ErrFull, "so Close tells it")
		}
	})
}

func TestGzipThatIsDamaged(t *testing.T) {
	raw := testkit.Text(MemberSize + 1000)
	b := stored(t, Gzip{}, raw, len(raw))
	read := func(b []byte) ([]byte, error) {
		r, err := Gzip{}.NewReader(bytes.NewReader(b), 0)
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	}
	second := int(binary.LittleEndian.Uint32(b[memberField:]))
	for _, i := range []int{0, 1, 2, 5000, second / 2, second - 5, second, second + 1, second + 100, len(b) - 8,
		len(b) - 1} {
		bad := bytes.Clone(b)
		bad[i] ^= 0x55
		_, err := read(bad)
		require.Error(t, err, "byte %d", i)
	}
	_, err := read(append(bytes.Clone(b), "garbage"...))
	require.Error(t, err)
	r, err := Gzip{}.NewReader(iotest.ErrReader(testkit.ErrBroken), 0)
	require.ErrorIs(t, err, testkit.ErrBroken)
	require.Nil(t, r)
}

// The memory of writing does not depend on the size.
func TestGzipInBoundedMemory(t *testing.T) {
	raw := compressible(MemberSize)
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapSys
	}
	w := Gzip{}.NewWriter(io.Discard, Effort{})
	base := heap()
	for range 60 {
		_, err := w.Write(raw)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	require.Less(t, heap(), base+uint64(48<<20)*uint64(max(1, min(runtime.GOMAXPROCS(0), gzipJobs))/2+1),
		"120 MiB went through")
}

func TestPlainIsWhatItIs(t *testing.T) {
	raw := testkit.Text(100000)
	testkit.RequireSame(t, raw, stored(t, None{}, raw, 777))
	r, err := None{}.NewReader(bufio.NewReader(bytes.NewReader(raw)), 0)
	require.NoError(t, err)
	require.NoError(t, iotest.TestReader(r, raw))
}
