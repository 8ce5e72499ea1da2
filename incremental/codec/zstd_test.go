package codec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func ourZstd(r io.Reader) (io.ReadCloser, error) { return Zstd{}.NewReader(r, 0) }

// frame is one as we write it, with its size before it; of no bytes it is the end of the file.
func frame(raw []byte) []byte {
	var b bytes.Buffer
	if err := compressFrame(raw, &b, zstdLevel); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// sized is a frame of others with its size before it.
func sized(f []byte) []byte {
	return append(binary.LittleEndian.AppendUint32([]byte(framePrefix), uint32(len(f))), f...)
}

// ended puts the end of a file behind frames.
func ended(frames ...[]byte) []byte { return append(slices.Concat(frames...), frame(nil)...) }

func TestZstdFrames(t *testing.T) {
	sizes := testkit.Size([]int{0, 1, 300, frameSize + 17}, []int{0, 1, 300, frameSize, 3*frameSize + 17})
	for _, size := range sizes {
		for _, n := range []int{1, 3} {
			t.Run(fmt.Sprintf("%d bytes with %d jobs", size, n), func(t *testing.T) {
				raw := testkit.Text(size)
				var b bytes.Buffer
				w := Zstd{}.NewWriter(&b, Effort{Level: 1, Jobs: n})
				for part := range slices.Chunk(raw, 1<<20) {
					_, err := w.Write(part)
					require.NoError(t, err)
				}
				require.NoError(t, w.Close())
				r, err := Zstd{}.NewReader(bytes.NewReader(b.Bytes()), n)
				require.NoError(t, err)
				got, err := io.ReadAll(r)
				require.NoError(t, err)
				require.NoError(t, r.Close())
				testkit.RequireSame(t, raw, got)

				var whole bytes.Buffer
				r, err = Zstd{}.NewReader(bytes.NewReader(b.Bytes()), n)
				require.NoError(t, err)
				k, err := io.Copy(&whole, r)
				require.NoError(t, err)
				require.EqualValues(t, size, k)
				testkit.RequireSame(t, raw, whole.Bytes())

				// Any zstd takes it for one stream.
				plain, err := zstd.NewReader(bytes.NewReader(b.Bytes()))
				require.NoError(t, err)
				defer plain.Close()
				got, err = io.ReadAll(plain)
				require.NoError(t, err)
				testkit.RequireSame(t, raw, got)

				// By the sizes before them every frame is found.
				rest, total := b.Bytes(), 0
				for frames := 0; ; frames++ {
					require.Equal(t, []byte{0x50, 0x2a, 0x4d, 0x18, 4, 0, 0, 0}, rest[:8])
					n := int(binary.LittleEndian.Uint32(rest[8:]))
					if rest = rest[12:]; n == 0 {
						require.Equal(t, (size+frameSize-1)/frameSize, frames)
						break
					}
					got, err := plain.DecodeAll(rest[:n], nil)
					require.NoError(t, err)
					testkit.RequireSame(t, raw[total:total+len(got)], got)
					rest, total = rest[n:], total+len(got)
				}
				require.Equal(t, size, total)
				require.Empty(t, rest)
			})
		}
	}
}

func TestZstdThatIsTruncatedOrDamagedIsAnError(t *testing.T) {
	raw := slices.Concat(testkit.Text(400), testkit.Text(70), testkit.Text(3000))
	whole := ended(frame(testkit.Text(400)), frame(testkit.Text(70)), frame(testkit.Text(3000)))
	read := func(b []byte) made { return readWith(ourZstd, bytes.NewReader(b), noLimit) }
	got := read(whole)
	require.NoError(t, got.err)
	testkit.RequireSame(t, raw, got.raw)
	for n := len(whole) - 1; n >= 0; n -= testkit.Size(3, 1) {
		got := read(whole[:n])
		require.ErrorIs(t, got.err, io.ErrUnexpectedEOF, "cut at %d", n)
		require.True(t, bytes.HasPrefix(raw, got.raw))
		require.Error(t, read(append(bytes.Clone(whole[:n]), whole[n+1:]...)).err, "without byte %d", n)
		got = readWith(ourZstd, io.MultiReader(bytes.NewReader(whole[:n]), iotest.ErrReader(testkit.ErrBroken)),
			noLimit)
		require.ErrorIs(t, got.err, testkit.ErrBroken, "unreadable from %d on", n)
		got = readWith(ourZstd, iotest.OneByteReader(bytes.NewReader(whole[:n])), noLimit)
		require.ErrorIs(t, got.err, io.ErrUnexpectedEOF)
	}
	for bit := 0; bit < 8*len(whole); bit += testkit.Size(7, 1) {
		bad := bytes.Clone(whole)
		bad[bit/8] ^= 1 << (bit % 8)
		if got := read(bad); got.err == nil { // a bit without a meaning
			testkit.RequireSame(t, raw, got.raw)
		}
	}
	for _, more := range [][]byte{{0}, []byte("garbage"), whole, frame(testkit.Text(5)), make([]byte, 5000)} {
		require.ErrorContains(t, read(append(bytes.Clone(whole), more...)).err, "unexpected data after")
	}
}

func TestOnlyFramesAsWeWriteThemAreTaken(t *testing.T) {
	good := frame(testkit.Text(50))
	encoder, err := zstd.NewWriter(nil)
	require.NoError(t, err)
	foreign := encoder.EncodeAll(testkit.Text(1000), nil)
	for _, tt := range []struct {
		name string
		file []byte
		want string
	}{
		{"no zstd at all", []byte("FS30 and more of it"), "the size of the next frame is missing"},
		{"gzip", ours(testkit.Text(1000)), "the size of the next frame is missing"},
		{"a frame without its size", ended(good, foreign), "the size of the next frame is missing"},
		{"a frame that is too large", ended(sized(encoder.EncodeAll(make([]byte, frameSize+1), nil))), "a zstd frame"},
		{"a frame that is stored too large", ended(good, sized(make([]byte, maxStoredFrame+1))), "at most"},
		{"no end", slices.Concat(good, good), "unexpected EOF"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			require.ErrorContains(t, readWith(ourZstd, bytes.NewReader(tt.file), noLimit).err, tt.want)
		})
	}
}

// A frame that claims little and holds much must not be decoded whole.
func TestAForgedZstdFrameIsNotDecodedBeyondItsBound(t *testing.T) {
	bomb := frame(make([]byte, frameSize))
	var h zstd.Header
	require.NoError(t, h.Decode(bomb[frameHead:]))
	// Its content size, the last 4 bytes of the header, is made smaller; then its blocks go far beyond that.
	binary.LittleEndian.PutUint32(bomb[frameHead+h.HeaderSize-4:], 1<<17)
	got := readWith(ourZstd, bytes.NewReader(ended(bomb)), noLimit)
	require.Error(t, got.err)
	require.Empty(t, got.raw)

	// It claims a GiB, or nothing, and holds more than a frame has.
	for _, o := range []zstd.EOption{zstd.WithSingleSegment(true), zstd.WithSingleSegment(false)} {
		var b bytes.Buffer
		e, err := zstd.NewWriter(&b, o)
		require.NoError(t, err)
		_, err = e.Write(make([]byte, 16<<20))
		require.NoError(t, err)
		require.NoError(t, e.Close())
		got := readWith(ourZstd, bytes.NewReader(ended(sized(b.Bytes()))), noLimit)
		require.Error(t, got.err)
		require.Empty(t, got.raw)
	}

	// Blocks without end, none of which holds anything.
	endless := append(bytes.Clone(frame(testkit.Text(5000))[frameHead:][:h.HeaderSize]), make([]byte, 4<<20)...)
	require.Error(t, readWith(ourZstd, bytes.NewReader(ended(sized(endless))), noLimit).err)
}

func TestZstdToAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw := testkit.Noise(frameSize)
		t.Cleanup(func() { // an encoder has a channel, which must not be used outside the bubble that made it
			for frameEncoders[zstdLevel].Get() != nil {
			}
		})
		for _, room := range testkit.Size([]int{0, frameSize / 2}, []int{0, 1, frameSize / 2, frameSize}) {
			w := Zstd{}.NewWriter(&testkit.FullAfter{N: room}, Effort{})
			var failed error
			for i := 0; i < 100 && failed == nil; i++ {
				_, failed = w.Write(raw)
			}
			require.ErrorIs(t, failed, testkit.ErrFull)
			require.ErrorIs(t, w.Close(), testkit.ErrFull)
		}
		w := Zstd{}.NewWriter(&testkit.FullAfter{N: len(frame(testkit.Text(9)))}, Effort{})
		_, err := w.Write(testkit.Text(9))
		require.NoError(t, err)
		require.ErrorIs(t, w.Close(), testkit.ErrFull, "the end does not fit")
	})
}

func TestAZstdReaderThatIsClosedHasNothingUnderWay(t *testing.T) {
	raw := compressible(6 * frameSize)
	b := stored(t, Zstd{}, raw, len(raw))
	for _, n := range []int64{0, 1, frameSize, 3*frameSize + 1, 7 * frameSize} {
		r, err := Zstd{}.NewReader(bytes.NewReader(b), 4)
		require.NoError(t, err)
		_, _ = io.CopyN(io.Discard, r, n)
		under := slices.Clone(r.(*pieceReader).queue)
		require.LessOrEqual(t, len(under), 5)
		require.NoError(t, r.Close())
		for _, u := range under {
			select {
			case <-u.done:
			default:
				require.Fail(t, "a goroutine is left")
			}
		}
		_, err = r.Read(make([]byte, 10))
		require.ErrorIs(t, err, errClosed)
		require.NoError(t, r.Close(), "twice is well")
	}
}

func TestEveryLevelOfEveryCodecReadsTheSame(t *testing.T) {
	raw := slices.Concat(testkit.Text(100<<10), testkit.Noise(30<<10), make([]byte, 50<<10))
	for _, c := range All {
		first, last, usual := c.Levels()
		sizes := make(map[int]int)
		for level := first; level <= last; level++ {
			var b bytes.Buffer
			w := c.NewWriter(&b, Effort{Level: level})
			_, err := w.Write(raw)
			require.NoError(t, err)
			require.NoError(t, w.Close())
			sizes[level] = b.Len()
			r, err := c.NewReader(&b, 0)
			require.NoError(t, err)
			got, err := io.ReadAll(r)
			require.NoError(t, err)
			testkit.RequireSame(t, raw, got)
			require.NoError(t, CheckLevel(c, level))
		}
		if last > 0 {
			require.NotEqual(t, sizes[last], sizes[first])
			require.Equal(t, sizes[usual], len(stored(t, c, raw, len(raw))), "the default")
			require.Error(t, CheckLevel(c, first-2))
		}
		require.Error(t, CheckLevel(c, last+1))
	}
}
