package browse

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestASafeNameIsNoPathOptionOrHiddenFile(t *testing.T) {
	for _, c := range []struct{ text, extension, want string }{
		{"café-1.2", ".html", "café-1.2.html"},
		{"", ".txt", "_.txt"},
		{"..", "", "%2E."},
		{"-rf", "", "%2Drf"},
		{"a/b\n", "./c", "a%2Fb%0A.%2Fc"},
		{strings.Repeat("a", 300), ".txt", strings.Repeat("a", maxName) + ".txt"},
	} {
		require.Equal(t, c.want, SafeFileName(c.text, c.extension))
	}
}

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
