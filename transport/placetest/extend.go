package placetest

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

func contractExtend(t *testing.T, p Place) {
	for _, name := range []string{"a.dat", "directory/b.dat"} {
		want := []byte(nil)
		var first os.FileInfo
		for i, n := range []int{0, 100, 1, 0, 200_000} {
			more := text(uint64(i), n)
			require.NoError(t, p.Extend(t.Context(), name, int64(len(want)), more))
			want = append(want, more...)
			sameBytes(t, want, get(t, p, name))
			fi, err := os.Lstat(p.path(name))
			require.NoError(t, err)
			if first == nil {
				first = fi
			}
			require.True(t, os.SameFile(first, fi), "it was replaced")
		}
		require.NoError(t, p.Extend(t.Context(), name, 0, []byte("from the beginning")))
		sameBytes(t, []byte("from the beginning"), get(t, p, name))
	}
	require.Equal(t, []string{"a.dat", "directory", "directory/b.dat"}, files(t, p))
}

func contractAppend(t *testing.T, p Place) {
	const name = "directory/file"
	want := text(0, 100)
	require.NoError(t, p.Extend(t.Context(), name, 0, want))
	for i, n := range []int{1, 3000, 1, 200_000, 7} {
		more := text(uint64(i), n)
		require.NoError(t, p.Append(t.Context(), name, int64(len(want)), more))
		want = append(want, more...)
		require.Eventually(t, func() bool { return bytes.Equal(want, get(t, p, name)) }, time.Minute, time.Millisecond)
		if i == 2 {
			require.NoError(t, p.Extend(t.Context(), name, int64(len(want)), nil))
		}
	}
	require.NoError(t, p.Extend(t.Context(), name, int64(len(want)), []byte("the end")))
	sameBytes(t, append(want, "the end"...), get(t, p, name))

	require.NoError(t, os.Remove(p.path(name)))
	_ = p.Append(t.Context(), name, int64(len(want))+7, []byte("lost")) // it need not notice
	err := p.Extend(t.Context(), name, int64(len(want))+11, nil)
	require.ErrorIs(t, err, backend.ErrShort, "what is lost is not durable")
	require.ErrorIs(t, p.Append(t.Context(), "missing", 5, []byte("more")), backend.ErrShort)
	require.Equal(t, []string{"directory"}, files(t, p))
}

func contractExtendTorn(t *testing.T, p Place) {
	for _, torn := range []string{"b", "the end that is longer"} {
		mustWrite(t, p, file, []byte("the beginning, "+torn))
		require.NoError(t, p.Extend(t.Context(), file, 15, []byte("the end")))
		require.Equal(t, "the beginning, the end", string(get(t, p, file)))
	}
}

func contractExtendShort(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("four"))
	for _, name := range []string{file, "missing", "missing/missing"} {
		err := p.Extend(t.Context(), name, 5, []byte("more"))
		require.ErrorIs(t, err, backend.ErrShort)
		require.ErrorContains(t, err, backend.PathOf(p, name))
	}
	require.Equal(t, "four", string(get(t, p, file)))
	require.Equal(t, []string{file}, files(t, p))
}

func contractTail(t *testing.T, p Place) {
	ctx := context.Background()
	_, err := p.Tail(ctx, "journal/a", 0)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoError(t, p.Extend(ctx, "journal/a", 0, []byte("first")))
	got, err := p.Tail(ctx, "journal/a", 0)
	require.NoError(t, err)
	require.Equal(t, "first", string(got))
	got, err = p.Tail(ctx, "journal/a", 5)
	require.NoError(t, err)
	require.Empty(t, got)
	require.NoError(t, p.Extend(ctx, "journal/a", 5, []byte(" second")))
	got, err = p.Tail(ctx, "journal/a", 5)
	require.NoError(t, err)
	require.Equal(t, " second", string(got))
	_, err = p.Tail(ctx, "journal/a", 13)
	require.ErrorIs(t, err, backend.ErrShort)
	long := bytes.Repeat([]byte("0123456789abcdef"), backend.MaxTail/16+1)
	require.NoError(t, os.WriteFile(p.path("long"), long, 0o644))
	got, err = p.Tail(ctx, "long", 0)
	require.NoError(t, err)
	require.True(t, bytes.Equal(long[:backend.MaxTail], got))
}

func contractExtendOdd(t *testing.T, p Place) {
	v := victim(t)
	require.NoError(t, os.Chmod(v, 0o666)) // the server may be of another user
	require.NoError(t, os.Symlink(v, p.path("link")))
	require.NoError(t, os.Symlink(v+"-new", p.path("dangling")))
	require.NoError(t, os.Mkdir(p.path("directory"), 0o755))
	for _, name := range []string{"link", "dangling", "directory"} {
		require.ErrorContains(t, p.Extend(t.Context(), name, 0, []byte("new")), "not a regular file")
	}
	intact(t, v)
	require.NoFileExists(t, v+"-new")
}
