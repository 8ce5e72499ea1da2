package blob

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestOnlyADirectoryMayBeWithoutFsync(t *testing.T) {
	pipe := func(string) (*os.File, error) { // its fsync answers EINVAL
		r, w, err := os.Pipe()
		w.Close()
		return r, err
	}
	require.ErrorIs(t, new(put).sync([]string{"blob"}, pipe), unix.EINVAL)
}
