package placetest

import (
	"io/fs"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

// aside is a name that file can get in an encrypted place too.
const aside = file + durable.QuarantineSuffix

func contractRename(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("the file"))
	mustWrite(t, p, aside, []byte("what had the name"))
	require.NoError(t, p.Rename(t.Context(), file, aside))
	require.Equal(t, []string{aside}, names(t, p))
	sameBytes(t, []byte("the file"), get(t, p, aside))
	mustWrite(t, p, "log/file", []byte("the file"))
	require.NoError(t, p.Rename(t.Context(), "log/file", "quarantine-1/log/file")) // both directories are made
	sameBytes(t, []byte("the file"), get(t, p, "quarantine-1/log/file"))
}

func contractRenameNothing(t *testing.T, p Place) {
	mustWrite(t, p, aside, []byte("stays"))
	mustPut(t, p, file, []byte("not published"))
	require.ErrorIs(t, p.Rename(t.Context(), file, aside), fs.ErrNotExist)
	require.Equal(t, []string{aside}, names(t, p))
	sameBytes(t, []byte("stays"), get(t, p, aside))
}

func contractRenameOnce(t *testing.T, p Place) {
	for range testkit.Size(5, 20) {
		mustWrite(t, p, file, []byte("the file"))
		const n = 6
		errs := make([]error, n)
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() { errs[i] = p.Rename(t.Context(), file, durable.QuarantineName(file, i+1)) })
		}
		wg.Wait()
		won := winner(t, errs, fs.ErrNotExist)
		require.Equal(t, []string{durable.QuarantineName(file, won+1)}, names(t, p))
		require.NoError(t, p.Remove(t.Context(), durable.QuarantineName(file, won+1)))
	}
}
