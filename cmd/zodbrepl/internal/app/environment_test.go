package app

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSavedValueMayBeInUTF16OrEndWithSpaces(t *testing.T) {
	t.Chdir(t.TempDir())
	const inUTF16 = "\xff\xfe/\x00a\x00\r\x00\n\x00/\x00b\x00\r\x00\n\x00"
	require.NoError(t, os.WriteFile("f", []byte(inUTF16), 0o600))
	values, err := readValues("f", true)
	require.NoError(t, err)
	require.Equal(t, []string{"/a", "/b"}, values)
	require.NoError(t, os.WriteFile("f", []byte("zstd \n \n"), 0o600))
	values, err = readValues("f", false)
	require.NoError(t, err)
	require.Equal(t, []string{"zstd"}, values)
}
