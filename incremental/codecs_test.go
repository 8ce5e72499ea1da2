package incremental

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

func useCodec(name string) func(*BackupOptions) { return func(o *BackupOptions) { o.Codec = name } }

func TestZstdIsNotMixedWithTheCodecsOfRepozo(t *testing.T) {
	for _, tt := range []struct{ there, asked string }{
		{"gzip", "zstd"}, {"none", "zstd"}, {"zstd", "gzip"}, {"zstd", "none"},
	} {
		t.Run(tt.asked+" into a repository of "+tt.there, func(t *testing.T) {
			w := newWorld(t)
			w.grow(2)
			w.backup(useCodec(tt.there))
			w.grow(1)
			before := snapshot(t, w.repo)
			for _, more := range []func(*BackupOptions){func(*BackupOptions) {}, full, killOld} {
				_, err := w.try(useCodec(tt.asked), more)
				require.ErrorIs(t, err, fault.Usage)
				require.ErrorContains(t, err, "cannot be mixed")
				require.NotEmpty(t, fault.Next(err))
				require.Equal(t, before, snapshot(t, w.repo))
			}
			w.backup(useCodec(""))
			require.Equal(t, tt.there == "zstd", len(names(t, w.repo, ".deltafszst")) == 1,
				"without a codec it goes on")
			w.verifies()
		})
	}
}

// What somebody has mixed is named, and nothing is added to it.
func TestARepositoryOfBothFamiliesIsNotContinued(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	w.grow(1)
	other := newZstdWorld(t)
	other.grow(2)
	res := other.backup()
	require.NoError(t, os.Rename(other.repo.Path(res.File), w.repo.Path(res.File)))
	before := snapshot(t, w.repo)
	for _, asked := range []string{"", "gzip", "zstd"} {
		_, err := w.try(useCodec(asked))
		require.ErrorContains(t, err, "which this program wrote with zstd")
		require.NotEmpty(t, fault.Next(err))
		require.Equal(t, before, snapshot(t, w.repo))
	}
	vr, _ := verify.Repository(t.Context(), w.repo, verify.Options{})
	require.Contains(t, vr.Warnings[0], "both")
}

func TestALevelThatTheCodecDoesNotHave(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	before := snapshot(t, w.repo)
	for name, level := range map[string]int{"gzip": 10, "zstd": 5, "none": 1, "": -1} {
		_, err := w.try(useCodec(name), func(o *BackupOptions) { o.Level = level })
		require.ErrorIs(t, err, fault.Usage, name)
		require.Equal(t, before, snapshot(t, w.repo), "%s: not even a lock", name)
	}
	w.backup(func(o *BackupOptions) { o.Level = 1 })
	w.whole()
}
