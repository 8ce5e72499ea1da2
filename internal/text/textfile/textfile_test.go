package textfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFileIsDecodedAsItsEditorSavedIt(t *testing.T) {
	for name, c := range map[string]struct{ saved, want string }{
		"an empty file stays empty":         {"", ""},
		"CR LF ends a line":                 {"a\r\nb\r\n", "a\nb\n"},
		"CR alone ends a line":              {"a\rb\r", "a\nb\n"},
		"the mark of UTF-8 is dropped":      {"\ufeffa\n", "a\n"},
		"a mark inside a line stays":        {"a\ufeffb", "a\ufeffb"},
		"little-endian UTF-16 is converted": {"\xff\xfe\xe9\x00\n\x00", "é\n"},
		"big-endian UTF-16 is converted":    {"\xfe\xff\x00\xe9\x00\n", "é\n"},
		"truncated UTF-16 is marked":        {"\xff\xfea\x00b", "a\ufffd"},
		"Latin-1 stays":                     {"caf\xe9", "caf\xe9"},
	} {
		require.Equal(t, c.want, string(Decode([]byte(c.saved))), name)
	}
}

func TestReadDecodesAFileUnlessItIsHuge(t *testing.T) {
	path := filepath.Join(t.TempDir(), "zodbrepl.yaml")
	require.NoError(t, os.WriteFile(path, []byte("\ufeffa\r"), 0o600))
	text, err := Read(path)
	require.NoError(t, err)
	require.Equal(t, "a\n", string(text))

	require.NoError(t, os.Truncate(path, maxFile+1))
	_, err = Read(path)
	require.ErrorContains(t, err, path)
}
