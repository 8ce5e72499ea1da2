//go:build !noasm

package lanes

import (
	"crypto/sha256"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/streams"
)

func needKernel(t *testing.T) {
	if !isAvailable() {
		t.Skip("this processor has no AVX-512")
	}
}

func TestTheSumIsThatOfTheStandardLibrary(t *testing.T) {
	needKernel(t)
	const piece = streams.TreePiece
	data := make([]byte, 34*piece)
	rand.NewChaCha8([32]byte{}).Read(data)
	choice := rand.New(rand.NewPCG(1, 2))

	for _, size := range []int{0, 1, chunkSize, piece - 1, piece, piece + 1, 15 * piece, 16 * piece, 17*piece + 63,
		33*piece + chunkSize + 5} {
		var want streams.Tree
		want.Write(data[:size])

		got := &Tree{pieces: sha256.New()}
		for rest := data[:size]; len(rest) > 0; {
			n := min(len(rest), 1<<choice.IntN(22)+choice.IntN(3))
			got.Write(rest[:n])
			rest = rest[n:]
		}
		require.Equal(t, want.Sum(), got.Sum(), "%d bytes", size)
		require.LessOrEqual(t, len(got.free)*chunkSize, 9<<20, "the memory for %d bytes", size)
	}
}

func TestOnlyTwoLargeStreamsGetATreeAtOnce(t *testing.T) {
	needKernel(t)
	t.Setenv("GODEBUG", "cpu.sha=off")
	require.Nil(t, NewTree(minSize-1))

	first, second := NewTree(minSize), NewTree(minSize)
	require.NotNil(t, second)
	defer second.Close()
	require.Nil(t, NewTree(minSize))

	first.Close()
	third := NewTree(minSize)
	require.NotNil(t, third)
	third.Close()
}
