package finding

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/extent"
)

// No scenario of scripts/release/sample depends on these checks, which say when a finding of release 1.1.0 may end.
func TestTheChecksOfAReleasedFindingAreRead(t *testing.T) {
	const stored = `{"format": 1, "finding_kind": "damaged-repository", "subject": "/srv/share", "depth": 3,
		"problem": "a.fsz is damaged", "files": ["a.fsz"], "files_check": 4, "copy_check": 1}`
	repo := backend.Dir(t.TempDir())
	require.NoError(t, os.Mkdir(repo.Path("findings"), 0o755))
	name := repo.Path("findings/damaged-repository.3.c4b9aa302127f52a.json")
	require.NoError(t, os.WriteFile(name, []byte(stored), 0o644))

	f, ok := Open(t.Context(), "", repo).Get(DamagedRepository)
	require.True(t, ok)
	require.Equal(t, []string{"a.fsz"}, f.Extent().Names())
	require.Equal(t, extent.Content, f.Extent().Needs)
	require.Equal(t, extent.Size, f.Extent().Unnamed)
}
