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
		"CR LF stays":                       {"a\r\nb\r\n", "a\r\nb\r\n"},
		"CR alone ends a line":              {"a\rb\r", "a\nb\n"},
		"joined files lose their marks":     {"\ufeffa\n\ufeffb", "a\nb"},
		"a mark inside a line stays":        {"a\ufeffb", "a\ufeffb"},
		"little-endian UTF-16 is converted": {"\xff\xfe\xe9\x00\n\x00", "é\n"},
		"big-endian UTF-16 is converted":    {"\xfe\xff\x00\xe9\x00\n", "é\n"},
		"truncated UTF-16 stays":            {"\xff\xfea\x00b", "\xff\xfea\x00b"},
		"Latin-1 stays":                     {"caf\xe9", "caf\xe9"},
	} {
		require.Equal(t, c.want, string(Decode([]byte(c.saved))), name)
	}
}

func TestAppendedTextHasTheEncodingOfItsFile(t *testing.T) {
	for _, saved := range []string{"a", "\ufeffa", "\xff\xfea\x00", "\xfe\xff\x00a"} {
		content := append([]byte(saved), EncodeLike([]byte(saved), "é\n")...)
		require.Equal(t, "aé\n", string(Decode(content)), "%q", saved)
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
