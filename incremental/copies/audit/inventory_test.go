package audit

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
)

func TestAnInventoryIsLoadedAsItWasSaved(t *testing.T) {
	want := []sizedBlob{{7, 1 << 58, 0}, {7, 1<<58 + 1, 5 << 30}, {263, 3, 1}, {math.MaxUint64, math.MaxUint64, 9}}
	saved := inventory{Began: time.Unix(1e9, 0).UTC(), Count: len(want)}
	for _, b := range want {
		saved.Dirs[7].add(b)
	}
	store := backend.Dir(t.TempDir())
	require.NoError(t, auditstate.SaveParts(t.Context(), store, "hints/inventory", saved.parts()))

	var loaded inventory
	require.NoError(t, auditstate.LoadParts(t.Context(), store, "hints/inventory", loaded.parts()))
	require.Equal(t, saved.Began, loaded.Began)
	require.Equal(t, saved.Count, loaded.Count)
	require.Equal(t, want, loaded.Dirs[7].unpack())
	require.Empty(t, loaded.Dirs[8].unpack())

	// Release 1.1 stores one value. Each must take the file of the other for damaged, and not for one without blobs.
	released := struct {
		Began time.Time
		Count int
	}{saved.Began, 1}
	require.Error(t, auditstate.Load(t.Context(), store, "hints/inventory", &released))
	require.NoError(t, auditstate.Save(t.Context(), store, "hints/inventory", released))
	require.Error(t, auditstate.LoadParts(t.Context(), store, "hints/inventory", loaded.parts()))
}
