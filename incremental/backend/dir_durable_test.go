package backend

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/crashpoint"
)

// failing returns a context in which a step fails for every file.
func failing[step syncing | closing](ctx context.Context) context.Context {
	return crashpoint.WithWrapper(ctx, func(step) step { return func(*os.File) error { return unix.EIO } })
}

func TestAFileWhoseFsyncOrCloseFailsIsNeitherPublishedNorResumed(t *testing.T) {
	const content = "an increment"
	for name, ctx := range map[string]context.Context{
		"fsync": failing[syncing](t.Context()), "close": failing[closing](t.Context()),
	} {
		t.Run(name, func(t *testing.T) {
			d := Dir(t.TempDir())
			_, err := d.Put(ctx, "file", strings.NewReader(content), int64(len(content)), nil)
			require.ErrorIs(t, err, unix.EIO)
			sent, err := d.Put(t.Context(), "file", strings.NewReader(content), int64(len(content)), nil)
			require.NoError(t, err)
			require.EqualValues(t, len(content), sent, "the disk may not have the bytes that are read back")

			require.ErrorIs(t, d.Create(ctx, "entry", []byte(content)), unix.EIO)
			require.NoFileExists(t, d.Path("entry"))
			require.ErrorIs(t, d.Extend(ctx, "journal", 0, []byte(content)), unix.EIO)
		})
	}
}

// The fsync of the next Extend has another descriptor, and does not learn of the failure.
func TestAnAppendWhoseCloseFailsIsAnError(t *testing.T) {
	d := Dir(t.TempDir())
	require.NoError(t, d.Extend(t.Context(), "journal", 0, []byte("begin")))
	require.ErrorIs(t, d.Append(failing[closing](t.Context()), "journal", 5, []byte("frame")), unix.EIO)
}
