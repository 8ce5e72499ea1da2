package dump

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestAnOutputIsPublishedWholeOrLeavesNothing(t *testing.T) {
	for isPublished, want := range map[bool][]string{true: {"out/a.txt", "out/a~2.txt"}, false: nil} {
		parent := t.TempDir()
		path := filepath.Join(parent, "out")
		out, err := beginOutput(path)
		require.NoError(t, err)
		dir, err := out.Mkdir(".", "news")
		require.NoError(t, err)
		for range 2 {
			f, _, err := out.Create(dir, "a", ".txt")
			require.NoError(t, err)
			require.NoError(t, f.Close())
		}
		require.NoDirExists(t, path)

		if isPublished {
			require.NoError(t, out.Publish(t.Context(), dir))
			require.ErrorIs(t, checkNewPath(path), fault.Usage)
		}
		out.Close()

		left, err := fs.Glob(os.DirFS(parent), "*/*")
		require.NoError(t, err)
		require.Equal(t, want, left)
	}
}
