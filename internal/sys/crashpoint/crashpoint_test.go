package crashpoint_test

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/crashpoint"
)

func TestAPointCallsTheHookOfItsContextAlone(t *testing.T) {
	var hit []string
	ctx := crashpoint.With(t.Context(), func(point string) { hit = append(hit, point) })
	crashpoint.At(t.Context(), "no hook")
	crashpoint.At(ctx, "first")
	done, cancel := context.WithCancel(ctx)
	cancel()
	crashpoint.At(context.WithoutCancel(done), "second")
	crashpoint.At(crashpoint.With(ctx, func(point string) { hit = append(hit, "inner "+point) }), "third")
	require.Equal(t, []string{"first", "second", "inner third"}, hit)
}

func TestALargeWriteHasAPointBehindEachPart(t *testing.T) {
	var out bytes.Buffer
	require.Same(t, &out, crashpoint.Writer(t.Context(), "writing", &out).(*bytes.Buffer))
	content := bytes.Repeat([]byte("0123456789"), 250_000)
	var written []int
	ctx := crashpoint.With(t.Context(), func(string) { written = append(written, out.Len()) })
	n, err := crashpoint.Writer(ctx, "writing", &out).Write(content)
	require.NoError(t, err)
	require.Equal(t, len(content), n)
	require.True(t, bytes.Equal(content, out.Bytes()))
	require.Equal(t, []int{1 << 20, 2 << 20, len(content)}, written)
}

func TestAWrapperIsForItsTypeAlone(t *testing.T) {
	ctx := crashpoint.WithWrapper(t.Context(), func(r io.Reader) io.Reader { return io.LimitReader(r, 3) })
	got, err := io.ReadAll(crashpoint.Wrap[io.Reader](ctx, strings.NewReader("abcdef")))
	require.NoError(t, err)
	require.Equal(t, "abc", string(got))
	r := strings.NewReader("abcdef")
	require.Same(t, r, crashpoint.Wrap(ctx, r), "of another type")
	require.Same(t, r, crashpoint.Wrap[io.Reader](t.Context(), r))
}
