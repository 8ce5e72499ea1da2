package ssh

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// Without its Host line, HostName would redirect every target.
func TestAByteOrderMarkDoesNotHideTheFirstLine(t *testing.T) {
	file := t.TempDir() + "/config"
	require.NoError(t, os.WriteFile(file, []byte("\ufeffHost one\r\n  HostName two\r\n"), 0o600))
	lines, err := readLines(file)
	require.NoError(t, err)
	require.Equal(t, "host", lines[0].key)
}
