package patch

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/internal/testing/testkit"
)

func read(t testing.TB, path string) []byte {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return b
}

// packs returns a Data.fs before and after each of its packs, which keep the last two commits.
func packs(t testing.TB, n, commits int) (old, packed [][]byte) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	commit := func(n int) {
		for range n {
			_, err := g.CommitRandom(rng, 4, 300)
			require.NoError(t, err)
		}
	}
	for range n {
		commit(commits)
		before := g.LastTID()
		commit(2)
		old = append(old, read(t, g.Path()))
		require.NoError(t, g.Pack(before))
		packed = append(packed, read(t, g.Path()))
	}
	return old, packed
}

func derive(old, new []byte) ([]byte, error) {
	b := bytes.NewBuffer(Header{Size: int64(len(new))}.Bytes())
	err := Derive(b, bytes.NewReader(old), bytes.NewReader(new))
	return b.Bytes(), err
}

func apply(old, patch []byte) ([]byte, error) {
	var out bytes.Buffer
	s, err := NewStack(&out, bytes.NewReader(patch))
	if err == nil {
		_, err = s.Write(old)
	}
	if err == nil {
		err = s.Next()
	}
	return out.Bytes(), err
}

func withSteps(size int64, steps []byte) []byte {
	b := bytes.NewBuffer(Header{Size: size}.Bytes())
	z, _ := gzip.NewWriterLevel(b, gzip.NoCompression)
	z.Write(steps)
	z.Close()
	return b.Bytes()
}

func TestPatchesStackWhereverTheWritesEnd(t *testing.T) {
	old, packed := packs(t, 12, 8)
	var patches []io.Reader
	for i := range old {
		p, err := derive(old[i], packed[i])
		require.NoError(t, err)
		require.Less(t, len(p), 1000, "a patch follows the change")
		patches = append(patches, bytes.NewReader(p))
	}
	var out bytes.Buffer
	s, err := NewStack(&out, patches...)
	require.NoError(t, err)
	had := 0
	for i := range old {
		for part := range slices.Chunk(old[i][had:], 1+7*i) {
			_, err := s.Write(part)
			require.NoError(t, err)
		}
		require.NoError(t, s.Next())
		had = len(packed[i])
	}
	testkit.RequireSame(t, packed[11], out.Bytes())
}

func TestAnyFileIsDescribedByAnyOther(t *testing.T) {
	old, packed := packs(t, 2, 5)
	files := slices.Concat(old, packed, [][]byte{[]byte("FS21"), read(t, fixturetest.Path(t, "plain.fs"))})
	for _, from := range files {
		for _, to := range files {
			p, err := derive(from, to)
			require.NoError(t, err)
			got, err := apply(from, p)
			require.NoError(t, err)
			testkit.RequireSame(t, to, got)
		}
	}
}

func TestAFailedReadIsNotTheEndOfAFile(t *testing.T) {
	old, _ := packs(t, 1, 3)
	failing := func() io.Reader { return iotest.TimeoutReader(bytes.NewReader(old[0])) }
	require.ErrorIs(t, Derive(io.Discard, bytes.NewReader(old[0]), failing()), iotest.ErrTimeout)
	all, isPatch := Detect(iotest.TimeoutReader(iotest.OneByteReader(bytes.NewReader([]byte(Magic)))))
	_, err := io.ReadAll(all)
	require.False(t, isPatch)
	require.ErrorIs(t, err, iotest.ErrTimeout)
}

func TestADamagedPatchIsRefusedAtOnce(t *testing.T) {
	huge := binary.AppendUvarint(nil, 1<<64-1)
	for why, p := range map[string][]byte{
		"its header is damaged":       withSteps(1<<60, nil),
		"a step is empty":             withSteps(4, make([]byte, 1<<16)),
		"the result is too long":      withSteps(4, append([]byte{1, 0}, huge...)),
		"the result is too short":     withSteps(5, []byte{4, 0, 0}),
		"the base is too short":       withSteps(4, slices.Concat([]byte{4}, huge, []byte{0})),
		"a transaction is incomplete": withSteps(5, []byte{4, 0, 1, 'x'}),
		"EOF":                         withSteps(1<<40, []byte{4, 0, 99}),
		"gzip":                        append(Header{Size: 4}.Bytes(), "no gzip stream"...),
	} {
		_, err := apply([]byte("FS30"), p)
		require.ErrorIs(t, err, ErrMisfit, why)
		require.ErrorContains(t, err, why)
	}
}

func FuzzApply(f *testing.F) {
	old, packed := packs(f, 1, 2)
	p, err := derive(old[0], packed[0])
	require.NoError(f, err)
	z, err := gzip.NewReader(bytes.NewReader(p[HeaderSize:]))
	require.NoError(f, err)
	steps, err := io.ReadAll(z)
	require.NoError(f, err)
	f.Add(old[0], steps, uint16(len(packed[0])))
	f.Fuzz(func(t *testing.T, base, steps []byte, size uint16) {
		got, err := apply(base, withSteps(int64(size), steps))
		if require.LessOrEqual(t, len(got), int(size)); err != nil {
			require.ErrorIs(t, err, ErrMisfit)
		} else {
			require.Len(t, got, int(size))
		}
	})
}

func FuzzDerive(f *testing.F) {
	old, packed := packs(f, 1, 2)
	f.Add(old[0], packed[0])
	f.Fuzz(func(t *testing.T, old, new []byte) {
		if p, err := derive(old, new); err == nil {
			if got, err := apply(old, p); err == nil {
				require.Equal(t, new, got)
			}
		}
	})
}
