package placetest

import (
	"fmt"
	"io/fs"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testkit"
)

func contractRename(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("the file"))
	mustWrite(t, p, "other", []byte("what had the name"))
	require.NoError(t, p.Rename(t.Context(), file, "other"))
	require.Equal(t, []string{"other"}, names(t, p))
	sameBytes(t, []byte("the file"), get(t, p, "other"))
	require.NoError(t, p.Rename(t.Context(), "other", "quarantine/log/file")) // both directories are made
	sameBytes(t, []byte("the file"), get(t, p, "quarantine/log/file"))
}

func contractRenameNothing(t *testing.T, p Place) {
	mustWrite(t, p, "other", []byte("stays"))
	mustPut(t, p, file, []byte("not published"))
	require.ErrorIs(t, p.Rename(t.Context(), file, "other"), fs.ErrNotExist)
	require.Equal(t, []string{"other"}, names(t, p))
	sameBytes(t, []byte("stays"), get(t, p, "other"))
}

func contractRenameOnce(t *testing.T, p Place) {
	for range testkit.Size(5, 20) {
		mustWrite(t, p, file, []byte("the file"))
		const n = 6
		errs := make([]error, n)
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() { errs[i] = p.Rename(t.Context(), file, fmt.Sprintf("taken-%d", i)) })
		}
		wg.Wait()
		won := winner(t, errs, fs.ErrNotExist)
		require.Equal(t, []string{fmt.Sprintf("taken-%d", won)}, names(t, p))
		require.NoError(t, p.Remove(t.Context(), fmt.Sprintf("taken-%d", won)))
	}
}
