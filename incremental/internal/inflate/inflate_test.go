package inflate

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	other "github.com/klauspost/compress/flate"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// sameAsFlate decodes stored into so many bytes, with this package and with compress/flate. Both must accept it, with
// the same bytes, or neither. Nothing may be written behind the room. It returns the bytes, or nil.
func sameAsFlate(t testing.TB, d *Decoder, stored []byte, room int, what string, args ...any) []byte {
	t.Helper()
	r := bytes.NewReader(stored)
	want, err := io.ReadAll(io.LimitReader(flate.NewReader(r), int64(room)+1))
	good := err == nil && len(want) <= room
	guard := bytes.Repeat([]byte{0xA5}, 64)
	dst := append(make([]byte, room, room+len(guard)), guard...)
	n, read, ok := d.Decode(dst[:room], stored)
	require.Equal(t, good, ok, what, args)
	require.Equal(t, guard, dst[room:], what, args)
	if !ok {
		return nil
	}
	require.Equal(t, len(stored)-r.Len(), read, what, args)
	testkit.RequireSame(t, want, dst[:n])
	return want
}

// bitWriter writes the lowest bits of a number first, and a code with its highest bit first.
type bitWriter struct {
	b    []byte
	used int
}

func (w *bitWriter) bits(v, n int) {
	for ; n > 0; n-- {
		if w.used%8 == 0 {
			w.b = append(w.b, 0)
		}
		w.b[w.used/8] |= byte(v&1) << (w.used % 8)
		w.used++
		v >>= 1
	}
}

func (w *bitWriter) code(v, n int) {
	for n--; n >= 0; n-- {
		w.bits(v>>n&1, 1)
	}
}

// randomCodes returns the lengths of a complete code for some of the symbols up to n.
func randomCodes(rng *rand.Rand, n int) []uint8 {
	leaves := []uint8{1, 1}
	for want := 2 + rng.IntN(n-1); len(leaves) < want; {
		if i := rng.IntN(len(leaves)); leaves[i] < maxCode {
			leaves[i]++
			leaves = append(leaves, leaves[i])
		}
	}
	lengths := make([]uint8, n)
	for i, symbol := range rng.Perm(n)[:len(leaves)] {
		lengths[symbol] = leaves[i]
	}
	return lengths
}

// behindText returns stored behind a block with text, so that every distance in it has something to copy.
func behindText(stored []byte) []byte { return slices.Concat(textBlock, stored) }

var textBlock = append([]byte{0, 0x00, 0x80, 0xff, 0x7f}, testkit.Text(1<<15)...)

// randomBlock has codes of every length, which no encoder makes: random ones, and behind them random bits, which a
// complete code can always decode.
func randomBlock(rng *rand.Rand) []byte {
	var w bitWriter
	lits, dists := randomCodes(rng, 257+rng.IntN(30)), randomCodes(rng, 2+rng.IntN(29))
	w.bits(1|2<<1, 3)
	w.bits(len(lits)-257, 5)
	w.bits(len(dists)-1, 5)
	w.bits(len(lengthOrder)-4, 4)
	for _, i := range lengthOrder { // 13 codes of 4 bits, 6 of 5
		w.bits(4+int(i)/13, 3)
	}
	for _, n := range slices.Concat(lits, dists) {
		if n < 13 {
			w.code(int(n), 4)
		} else {
			w.code(13+int(n), 5)
		}
	}
	for range rng.IntN(3000) {
		w.bits(rng.IntN(256), 8)
	}
	return w.b
}

func TestStreamsWithRandomCodesDecodeAsWithFlate(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	d, good := new(Decoder), 0
	streams := testkit.Size(300, 3000)
	for range streams {
		b := behindText(randomBlock(rng))
		raw := sameAsFlate(t, d, b, 1<<18, "random")
		if raw == nil {
			continue
		}
		good++
		sameAsFlate(t, d, b, len(raw), "just enough room")
		require.Nil(t, sameAsFlate(t, d, b, len(raw)-1, "a byte too little room"))
	}
	require.Greater(t, good, streams/6)
}

// encoded calls do with what many encoders make of many kinds of bytes.
func encoded(t testing.TB, size int, do func(what string, raw, stored []byte)) {
	text, noise := testkit.Text(size), testkit.Noise(size)
	kinds := map[string][]byte{"nothing": {}, "a byte": {'x'}, "text": text, "noise": noise,
		"zeros": make([]byte, size), "text and noise": slices.Concat(text, noise, text)}
	for far := 2; far < 12; far++ {
		kinds[fmt.Sprintf("the same %d bytes", far)] = bytes.Repeat(noise[:far], size/far)
	}
	levels := testkit.Size([]int{flate.HuffmanOnly, flate.NoCompression, flate.BestSpeed, 6},
		[]int{flate.HuffmanOnly, flate.DefaultCompression, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9})
	for kind, raw := range kinds {
		for _, level := range levels {
			for _, open := range []func(io.Writer) (io.WriteCloser, error){
				func(w io.Writer) (io.WriteCloser, error) { return flate.NewWriter(w, level) },
				func(w io.Writer) (io.WriteCloser, error) { return other.NewWriter(w, level) },
			} {
				var b bytes.Buffer
				w, err := open(&b)
				require.NoError(t, err)
				_, err = w.Write(raw)
				require.NoError(t, err)
				require.NoError(t, w.Close())
				do(fmt.Sprintf("%s, level %d, %T", kind, level, w), raw, b.Bytes())
			}
		}
	}
}

func TestStreamsOfManyEncodersDecode(t *testing.T) {
	d := new(Decoder)
	for _, size := range []int{20, 300, 70_000} {
		encoded(t, size, func(what string, raw, stored []byte) {
			for _, behind := range []int{0, 8} {
				got := sameAsFlate(t, d, append(stored, make([]byte, behind)...), len(raw)+100*behind, "%s", what)
				testkit.RequireSame(t, raw, got)
			}
			if len(raw) > 0 {
				require.Nil(t, sameAsFlate(t, d, stored, len(raw)-1, "%s, too little room", what))
			}
		})
	}
}

func TestWhatRepozoWroteDecodes(t *testing.T) {
	files, err := filepath.Glob("../../../fixtures/data/repozo/gzip/*fsz")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	d := new(Decoder)
	for _, file := range files {
		stored, err := os.ReadFile(file)
		require.NoError(t, err)
		z, err := gzip.NewReader(bytes.NewReader(stored))
		require.NoError(t, err)
		raw, err := io.ReadAll(z)
		require.NoError(t, err)
		behindName := 10 + len(z.Name) + 1
		testkit.RequireSame(t, raw, sameAsFlate(t, d, stored[behindName:], len(raw), "%s", file))
	}
}

func TestATruncatedOrDamagedStreamDecodesAsWithFlate(t *testing.T) {
	d := new(Decoder)
	encoded(t, 300, func(what string, raw, stored []byte) {
		for n := len(stored) - 1; n >= 0; n -= testkit.Size(7, 1) {
			require.Nil(t, sameAsFlate(t, d, stored[:n], len(raw), "%s, cut at %d", what, n))
		}
		for bit := 0; bit < min(8*len(stored), 400); bit += testkit.Size(7, 1) {
			bad := bytes.Clone(stored)
			bad[bit/8] ^= 1 << (bit % 8)
			sameAsFlate(t, d, bad, 2*len(raw), "%s, bit %d", what, bit)
		}
	})
}

func FuzzDecode(f *testing.F) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 50 {
		f.Add(randomBlock(rng), uint16(5000))
	}
	encoded(f, 300, func(_ string, raw, stored []byte) { f.Add(stored, uint16(len(raw))) })
	d := new(Decoder)
	f.Fuzz(func(t *testing.T, stored []byte, room uint16) {
		sameAsFlate(t, d, stored, int(room), "fuzzed")
		sameAsFlate(t, d, behindText(stored), 1<<15+int(room), "fuzzed, behind text")
	})
}

// The stream is followed by others, as in a gzip file.
func BenchmarkDecode(b *testing.B) {
	for _, size := range []int{5 << 10, 1 << 20} {
		raw := testkit.Text(size)
		var stored bytes.Buffer
		w, err := other.NewWriter(&stored, 6)
		require.NoError(b, err)
		w.Write(raw)
		w.Close()
		stored.Write(make([]byte, 8))
		b.Run(fmt.Sprintf("%d bytes", size), func(b *testing.B) {
			d := new(Decoder)
			b.SetBytes(int64(size))
			for b.Loop() {
				if _, _, ok := d.Decode(raw, stored.Bytes()); !ok {
					b.Fatal("refused")
				}
			}
		})
	}
}
