package repository

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnEndHashIsConfirmedOnlyForTheBytesThatWereCopied(t *testing.T) {
	file := make([]byte, 3*EndHashSpan)
	_, _ = rand.NewChaCha8([32]byte{}).Read(file)
	sizes := []int64{0, 1, EndHashSpan - 1, EndHashSpan, EndHashSpan + 1, 3 * EndHashSpan}
	for i, end := range sizes {
		want, err := HashEnd(bytes.NewReader(file), end)
		require.NoError(t, err)
		for _, n := range sizes[:i+1] {
			copied := bytes.Clone(file[end-n : end])
			got, err := ConfirmEnd(bytes.NewReader(file), end, copied)
			require.NoError(t, err)
			require.Equal(t, want, got)
			if n > 0 {
				copied[max(0, n-EndHashSpan)]++
				_, err = ConfirmEnd(bytes.NewReader(file), end, copied)
				require.ErrorContains(t, err, "two reads")
			}
		}
	}
}
