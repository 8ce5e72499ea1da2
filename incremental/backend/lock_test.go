package backend

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Of two runs that are killed one after the other, the second perhaps before it wrote its id, the next knows of a dead
// one, and looks for what they left.
func TestARunThatDiesWithTheLockOfADeadOneLeavesThatKnown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	writeText(t, path, "4194305\n")
	dying, err := lockFile(t.Context(), path, "target")
	require.NoError(t, err)
	require.NoError(t, dying.f.Close())

	next, err := LockFile(t.Context(), path, "target")
	require.NoError(t, err)
	require.True(t, next.Died())
	id, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintln(os.Getpid()), string(id))
	require.NoError(t, next.Close())
	id, err = os.ReadFile(path)
	require.NoError(t, err)
	require.Empty(t, id)
}
