package placetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func contractEmpty(t *testing.T, p Place) {
	if sent := mustPut(t, p, file, nil); !p.encrypted() {
		require.Zero(t, sent)
	}
	require.NoError(t, p.Replace(t.Context(), file))
	require.Empty(t, get(t, p, file))
}

var errCut = errors.New("the line was cut")

// cutAt is content that fails at byte n.
type cutAt struct {
	content []byte
	n       int64
}

func (c cutAt) ReadAt(p []byte, off int64) (int, error) {
	if off >= c.n {
		return 0, errCut
	}
	n := copy(p[:min(int64(len(p)), c.n-off)], c.content[off:])
	if n < len(p) {
		return n, errCut
	}
	return n, nil
}

// halve leaves n bytes of content in the temporary file, as a broken connection does.
func halve(t *testing.T, p Place, content []byte, n int64) {
	t.Helper()
	sent, err := p.Put(t.Context(), file, cutAt{content, n}, int64(len(content)), nil)
	require.ErrorIs(t, err, errCut)
	require.EqualValues(t, n, sent)
}

func contractResume(t *testing.T, p Place) {
	content := text(2, large()*2/3+3)
	for i, half := range []int64{1, 70_000, int64(large()/3) + 5, int64(len(content)) - 1} {
		require.NoError(t, p.Remove(t.Context(), file))
		halve(t, p, content, half)
		require.EqualValues(t, int64(len(content))-half, mustPut(t, p, file, content), "round %d", i)
		require.Zero(t, mustPut(t, p, file, content), "it is complete")
		require.NoError(t, p.Replace(t.Context(), file))
		sameBytes(t, content, get(t, p, file))
	}
}

func contractDiffers(t *testing.T, p Place) {
	content := text(3, 300_000)
	for _, at := range []int{0, 1, 65_535, 65_536, 150_000} {
		other := bytes.Clone(content[:200_000])
		other[at] ^= 1
		mustPut(t, p, file, other)
		sent := mustPut(t, p, file, content)
		require.GreaterOrEqual(t, sent, int64(100_000), "missing bytes must be sent")
		require.LessOrEqual(t, sent, int64(len(content)))
		require.NoError(t, p.Replace(t.Context(), file))
		sameBytes(t, content, get(t, p, file))
	}
}

func contractLonger(t *testing.T, p Place) {
	content := text(4, 200_000)
	mustPut(t, p, file, content)
	require.Zero(t, mustPut(t, p, file, content[:70_001]))
	require.NoError(t, p.Replace(t.Context(), file))
	sameBytes(t, content[:70_001], get(t, p, file))
	mustPut(t, p, file, content)
	require.Zero(t, mustPut(t, p, file, nil))
	require.NoError(t, p.Replace(t.Context(), file))
	require.Empty(t, get(t, p, file))
}

func contractShort(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("old"))
	content := text(5, 100_000)
	for _, there := range []int{0, 30_000, 100_000} { // bytes that an earlier run left
		if p.onDisk() {
			require.NoError(t, os.WriteFile(p.temp(file), content[:there], 0o600))
			require.NoError(t, os.Chmod(p.temp(file), 0o666)) // the server may be of another user
		}
		_, err := p.Put(t.Context(), file, bytes.NewReader(content[:60_000]), 100_000, nil)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		sameBytes(t, []byte("old"), get(t, p, file))
	}
}

func contractFails(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("old"))
	content := text(6, large())
	halve(t, p, content, int64(large()*2/3)+1)
	// Now the failure meets the comparison.
	sent, err := p.Put(t.Context(), file, cutAt{content, 100_000}, int64(len(content)), nil)
	require.ErrorIs(t, err, errCut)
	require.Zero(t, sent)
	sameBytes(t, []byte("old"), get(t, p, file))
	require.Less(t, mustPut(t, p, file, content), int64(large()/3), "a failed comparison lost the file")
}

func contractConcurrent(t *testing.T, p Place) {
	const n = 8
	size := testkit.Size(70_000, 400_000)
	var wg sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		wg.Go(func() {
			name, content := fmt.Sprintf("file-%d", i), text(uint64(i), size+i)
			for range 3 {
				if _, err := p.Put(t.Context(), name, bytes.NewReader(content), int64(len(content)), nil); err != nil {
					errs[i] = err
					return
				}
				if errs[i] = p.Replace(t.Context(), name); errs[i] != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
	for i := range n {
		sameBytes(t, text(uint64(i), size+i), get(t, p, fmt.Sprintf("file-%d", i)))
	}
	require.Len(t, names(t, p), n)
}

func contractProgress(t *testing.T, p Place) {
	content := text(8, p.sizes()[1])
	var last int64
	_, err := p.Put(t.Context(), file, bytes.NewReader(content), int64(len(content)), func(done, total int64) {
		if total != int64(len(content)) || done <= last {
			t.Errorf("progress %d of %d after %d", done, total, last)
		}
		last = done
	})
	require.NoError(t, err)
	require.EqualValues(t, len(content), last)
}
