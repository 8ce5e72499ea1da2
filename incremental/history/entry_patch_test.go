package history

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func patched() *Entry {
	e := good(Full)
	e.Format, e.Data.Codec, e.Data.File = PatchFormat, "gzip", e.Data.File+"z"
	e.Data.Patch = &Patch{Base: *e.Previous, BaseChain: "2024-02-29-10-30-00", Depth: 2, Between: 9000, Level: 6,
		Boundary: Boundary{700000, 0x040d, someHash(7)}, WholeAt: e.Created.AddDate(0, 0, -2), StoredSize: 512,
		StoredSHA256: someHash(8)}
	return e
}

func TestAPatchHasTheEncodingOfItsGoldenFile(t *testing.T) {
	const file = "testdata/entries/patch.json"
	b, err := patched().Encode()
	require.NoError(t, err)
	if *update {
		require.NoError(t, os.WriteFile(file, b, 0o644))
	}
	golden, err := os.ReadFile(file)
	require.NoError(t, err)
	got, err := Decode(patched().Name, golden)
	require.NoError(t, err)
	require.Equal(t, patched(), got)
}

func TestAPatchThatCouldMisleadIsRefused(t *testing.T) {
	for name, change := range map[string]func(*Entry){
		"earlier releases would read it": func(e *Entry) { e.Format = Format },
		"repozo would copy it":           func(e *Entry) { e.Data.Codec, e.Data.File = "none", good(Full).Data.File },
		"it has the size of the whole":   func(e *Entry) { e.Data.Patch.StoredSize = e.Data.StoredSize },
		"it rests on its own entry":      func(e *Entry) { e.Data.Patch.Base.Name = e.Name },
		"it rests on its own chain":      func(e *Entry) { e.Data.Patch.BaseChain = "2024-03-01-10-30-00" },
		"it is too deep":                 func(e *Entry) { e.Data.Patch.Depth = 65 },
		"it is missing":                  func(e *Entry) { e.Data.Patch = nil },
	} {
		e := patched()
		change(e)
		require.ErrorContains(t, e.Validate(), "patch", name)
	}
}
