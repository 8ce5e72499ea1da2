package backend

import (
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
)

// The number of a closed descriptor may be that of another file soon.
func TestAClosedFileOfADirectoryIsNotRead(t *testing.T) {
	d := Dir(t.TempDir())
	writeText(t, d.Path("file"), "text")
	f, err := d.Open(t.Context(), "file")
	require.NoError(t, err)
	got, err := io.ReadAll(f)
	require.NoError(t, err)
	require.Equal(t, "text", string(got))
	require.NoError(t, f.Close())
	other, err := os.Open(d.Path("file"))
	require.NoError(t, err)
	defer other.Close()
	_, err = f.Read(make([]byte, 1))
	require.ErrorContains(t, err, d.Path("file"))
}

func TestFailuresOfADirectorySayWhatToDo(t *testing.T) {
	for _, c := range []struct {
		err  error
		says string
	}{
		{&os.PathError{Op: "open", Path: "x", Err: unix.EROFS}, "cannot be written"},
		{&os.PathError{Op: "open", Path: "x", Err: unix.EACCES}, "cannot be written"},
		{&os.PathError{Op: "write", Path: "x", Err: unix.ENOSPC}, "is full"},
		{&os.PathError{Op: "write", Path: "x", Err: unix.EDQUOT}, "is full"},
		{&os.PathError{Op: "write", Path: "x", Err: unix.EIO}, "/mnt"},
	} {
		err := Dir("/mnt").ExplainWrite(c.err)
		require.ErrorContains(t, err, c.says)
		require.ErrorIs(t, err, c.err)
		require.Equal(t, c.says == "/mnt", fault.Next(err) == "")
	}
}

func writeText(t *testing.T, path, content string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(content), 0o644))
}
