package backend

import (
	"context"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

// silent is a place of which no operation ends but a Put, which moves from time to time.
type silent struct {
	Dir
	never chan struct{}
}

func (s silent) List(context.Context, string) ([]fs.DirEntry, error) { <-s.never; return nil, nil }

func (s silent) Remove(context.Context, ...string) error { <-s.never; return nil }

func (s silent) Put(_ context.Context, _ string, _ io.ReaderAt, size int64, progress Progress) (int64, error) {
	for done := range size {
		time.Sleep(time.Minute)
		progress(done, size)
	}
	<-s.never
	return size, nil
}

func TestAPlaceThatDoesNotAnswerIsLeftBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := silent{"/mnt/gone", make(chan struct{})}
		defer close(s.never)
		p := Answering(s, Limits{Read: time.Second, Write: 2 * time.Minute})
		for _, c := range []struct {
			name string
			do   func(ctx context.Context) error
			ends time.Duration
		}{
			{"a read", func(ctx context.Context) error { _, err := p.List(ctx, ""); return err }, time.Second},
			{"a change", func(ctx context.Context) error { return p.Remove(ctx, "x") }, 2 * time.Minute},
			{"a file that moves", func(ctx context.Context) error {
				_, err := p.Put(ctx, "x", strings.NewReader(""), 10, nil)
				return err
			}, 12 * time.Minute},
		} {
			begun := time.Now()
			err := c.do(t.Context())
			require.ErrorIs(t, err, fault.Unreachable, c.name)
			require.ErrorContains(t, err, "/mnt/gone is unresponsive")
			require.Equal(t, c.ends, time.Since(begun), c.name)

			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			require.ErrorIs(t, c.do(ctx), context.DeadlineExceeded, c.name)
			cancel()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Hour)
		defer cancel()
		_, err := Answering(s, Limits{}).Put(ctx, "x", strings.NewReader(""), 10, nil)
		require.ErrorIs(t, err, context.DeadlineExceeded, "without a limit only the context ends it")
	})
}

// readsOf counts the reads of the files of a place.
type readsOf struct {
	Dir
	n *int
}

type countedReader struct {
	io.Reader
	n *int
}

func (r countedReader) Read(p []byte) (int, error) {
	*r.n++
	return r.Reader.Read(p)
}

func (p readsOf) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	f, err := p.Dir.Open(ctx, name)
	return struct {
		io.Reader
		io.Closer
	}{countedReader{f, p.n}, f}, err
}

// Each call that may not answer costs a goroutine, and a long history has thousands of small files.
func TestASmallFileIsReadWhileItIsOpened(t *testing.T) {
	p := readsOf{Dir(t.TempDir()), new(int)}
	for _, size := range []int{0, 1, firstBytes - 1, firstBytes, firstBytes + 1, 1 << 20} {
		text := testkit.Text(size)
		writeText(t, p.Path("file"), string(text))
		r, err := Answering(p, Limits{Read: time.Minute}).Open(t.Context(), "file")
		require.NoError(t, err)
		*p.n = 0
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		testkit.RequireSame(t, text, got)
		require.Equal(t, size < firstBytes, *p.n == 0, "%d bytes, %d more reads", size, *p.n)
	}
}
