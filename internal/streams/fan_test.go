package streams

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func TestEveryWriterGetsAllThatIsReadInOrder(t *testing.T) {
	for _, size := range []int{0, 1, slabSize - 1, slabSize, slabSize + 1, 5*slabSize + 7} {
		for _, slabs := range testkit.Size([]int{1, 3}, []int{1, 2, 3, 20}) {
			raw := text(size)
			var a, b, c bytes.Buffer
			n, err := FanOut(iotest.HalfReader(bytes.NewReader(raw)), slabs, &a, &b, &c)
			require.NoError(t, err)
			require.EqualValues(t, size, n)
			for _, got := range []*bytes.Buffer{&a, &b, &c} {
				require.True(t, bytes.Equal(raw, got.Bytes()))
			}
		}
	}
}

func TestAFailureOfAnyoneEndsTheFan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw := text(6*slabSize + 5)
		var good bytes.Buffer
		endless := io.MultiReader(bytes.NewReader(raw), zeros{})
		_, err := FanOut(endless, 4, &good, &fullAfter{2*slabSize + 3})
		require.ErrorIs(t, err, errFull)
		require.LessOrEqual(t, good.Len(), 2*slabSize+3+5*slabSize, "not much more is read")

		// Of several it is the first writer's, whichever came first.
		for range testkit.Size(4, 20) {
			_, err = FanOut(bytes.NewReader(raw), 8, &fullAfter{0}, refusing{})
			require.ErrorIs(t, err, errFull)
			_, err = FanOut(bytes.NewReader(raw), 8, refusing{}, &fullAfter{0})
			require.ErrorIs(t, err, errRefusing)
		}

		// The reader's comes with what was read before; io.ErrUnexpectedEOF is one.
		for _, bad := range []error{errors.New("unreadable"), io.ErrUnexpectedEOF} {
			var got bytes.Buffer
			n, err := FanOut(io.MultiReader(bytes.NewReader(raw), iotest.ErrReader(bad)), 4, &got)
			require.ErrorIs(t, err, bad)
			require.EqualValues(t, len(raw), n)
			require.True(t, bytes.Equal(raw, got.Bytes()))
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

var errRefusing = errors.New("refusing")

type refusing struct{}

func (refusing) Write([]byte) (int, error) { return 0, errRefusing }

var errFull = errors.New("no space left on device")

// fullAfter takes n bytes.
type fullAfter struct{ n int }

func (f *fullAfter) Write(p []byte) (int, error) {
	if len(p) > f.n {
		n := f.n
		f.n = 0
		return n, errFull
	}
	f.n -= len(p)
	return len(p), nil
}

// text returns n bytes of which no two stretches are the same.
func text(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{1}).Read(b)
	return b
}
