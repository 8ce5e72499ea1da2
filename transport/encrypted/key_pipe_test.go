package encrypted

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// namedPipe makes a pipe that has no writer. What was received is forgotten after the test, as inodes are reused.
func namedPipe(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	t.Cleanup(func() { clear(received.byPath) })
	return path
}

func TestAPipeIsANamedOneOrADescriptor(t *testing.T) {
	for path, want := range map[string]bool{
		namedPipe(t): true, "/dev/stdin": true, "/dev/fd/63": true, "/proc/self/fd/63": true,
		t.TempDir(): false, "": false, "/dev/fd/key": false, "63": false,
	} {
		require.Equal(t, want, IsPipe(path), path)
	}
}

func TestAKeyOutlivesItsPipe(t *testing.T) {
	for name, c := range map[string]struct {
		size    int
		isValid bool
	}{
		"the largest key is kept":  {MaxKey, true},
		"a larger one is refused":  {MaxKey + 1, false},
		"an empty pipe is refused": {0, false},
	} {
		t.Run(name, func(t *testing.T) {
			path := namedPipe(t)
			key := strings.Repeat("k", c.size)
			written := make(chan error, 1)
			go func() { written <- os.WriteFile(path, []byte(key), 0o600) }()
			Receive(path)
			require.NoError(t, <-written)
			Receive(path) // a second read would wait for a writer
			require.NoError(t, os.Remove(path))

			text, isPipe, err := FromPipe(path)
			require.True(t, isPipe)
			require.Equal(t, c.isValid, err == nil, "%v", err)
			if c.isValid {
				require.Equal(t, key, string(text))
			}
		})
	}
}

func TestAPipeThatWasNotReceivedIsNotAwaited(t *testing.T) {
	_, isPipe, err := FromPipe(namedPipe(t))
	require.True(t, isPipe)
	require.Error(t, err)
}

func TestARegularFileIsLeftToTheCaller(t *testing.T) {
	path := filepath.Join(t.TempDir(), "writer.key")
	require.NoError(t, os.WriteFile(path, []byte("key"), 0o600))
	Receive(path)
	_, isPipe, err := FromPipe(path)
	require.NoError(t, err)
	require.False(t, isPipe)
}
