package encrypted

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func requireRefusal(t *testing.T, err error, want string) {
	t.Helper()
	require.ErrorIs(t, err, fault.Usage)
	require.NotErrorIs(t, err, fault.Corrupt)
	require.NotErrorIs(t, err, fs.ErrNotExist)
	require.ErrorContains(t, err, want)
	require.NotEmpty(t, fault.Next(err))
}

func errorOf[T any](_ T, err error) error { return err }

func TestATargetThatIsNotOfTheKeyIsRefusedAndUnchanged(t *testing.T) {
	for want, spoil := range map[string]func(*site){
		"not an encrypted target": func(s *site) { *s = s.sibling(t) },
		"but the given key is":    func(s *site) { s.writerKey = newSite(t).writerKey },
		"is missing":              func(s *site) { require.NoError(t, os.Remove(s.Path(markerName))) },
		"format 2":                func(s *site) { s.plant(t, markerName, []byte("zodbrepl-encrypted 2\n")) },
		"wrong order": func(s *site) {
			k := s.recoveryKey
			s.writerKey = newKey(k.data, k.metadata, k.metadata.Recipient())
		},
		"is damaged": func(s *site) {
			words := bytes.Fields(s.stored(t)[markerName])
			words[3] = bytes.Repeat([]byte("0"), idDigits)
			s.plant(t, markerName, bytes.Join(words, []byte(" ")))
		},
	} {
		s, ctx := newSite(t), t.Context()
		write(t, s.writer(), entryName, nil)
		spoil(&s)
		s.plant(t, dataName, []byte("plain"))
		before, from, p := s.stored(t), s.sibling(t), s.writer()
		for _, err := range []error{
			errorOf(p.List(ctx, "")), errorOf(p.List(ctx, "names")), errorOf(p.Facts(ctx, dataName)),
			errorOf(p.Open(ctx, dataName)), errorOf(p.Open(ctx, nextEntry)), errorOf(p.Tail(ctx, nextEntry, 0)),
			p.Create(ctx, nextEntry, nil), backend.WriteFile(ctx, p, dataName, nil), p.Remove(ctx, dataName),
			p.Publish(ctx, dataName, dataName), p.Replace(ctx, dataName),
			p.Rename(ctx, dataName, quarantineDir+dataName), putBlobs(t, p, from, storeBlob(t, from, 1, nil)),
		} {
			requireRefusal(t, err, want)
		}
		require.Equal(t, before, s.stored(t))
	}
}

func TestALostMarkerIsRestoredFromTheMessage(t *testing.T) {
	s := newSite(t)
	p := s.writer()
	write(t, p, entryName, nil)
	require.NoError(t, os.Remove(s.Path(markerName)))
	_, line, _ := strings.Cut(fault.Next(errorOf(p.List(t.Context(), ""))), "that file: ")
	requireRefusal(t, p.Create(t.Context(), nextEntry, nil), "is missing")
	s.plant(t, markerName, []byte(line))
	require.NoError(t, p.Create(t.Context(), nextEntry, nil))
	requireFile(t, p, entryName, nil)
}

func TestWithoutAKeyTheTargetIsRefused(t *testing.T) {
	const want = "no key was given"
	s, ctx := newSite(t), t.Context()
	write(t, s.writer(), entryName, nil)
	requireRefusal(t, errorOf(repository.ReadLog(s.Dir).Read(ctx, history.Name{Epoch: 1, Number: 1})), want)
	bare := s.sibling(t)
	bare.plant(t, markerName, s.stored(t)[markerName])
	for _, dir := range []backend.Dir{s.Dir, bare.Dir} {
		requireRefusal(t, errorOf(repository.ReadLog(dir).Listing(ctx)), want)
		requireRefusal(t, errorOf(repository.Open(ctx, dir)), want)
		requireRefusal(t, errorOf(repository.FirstContent(ctx, dir)), want)
		requireRefusal(t, errorOf(repository.Lock(ctx, dir)), want)
	}
}

func TestWritersThatBeginAtOnceAgreeOnTheTarget(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	require.NoError(t, os.Mkdir(s.Path("lost+found"), 0o700))
	p := s.reader()
	require.ErrorIs(t, errorOf(p.Open(ctx, entryName)), fs.ErrNotExist)
	require.Empty(t, s.stored(t))
	var g errgroup.Group
	for i := range 8 {
		g.Go(func() error { return s.writer().Create(ctx, fmt.Sprint(i), nil) })
	}
	require.NoError(t, g.Wait())
	for i := range 8 {
		requireFile(t, p, fmt.Sprint(i), nil)
	}
}

func TestTheNextWriterCreatesAMissingGuard(t *testing.T) {
	s := newSite(t)
	write(t, s.writer(), entryName, nil)
	require.NoError(t, s.Remove(t.Context(), logGuard))

	write(t, s.writer(), entryName, nil)
	require.FileExists(t, s.Path(logGuard))
	require.NoFileExists(t, s.Path(fenceGuard))
	require.NoFileExists(t, s.Path(hintsGuard))
}

func TestTheGuardsOfEarlierReleasesAreHidden(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	write(t, s.writer(), entryName, nil)
	for _, name := range []string{fenceGuard, hintsGuard} {
		require.NoError(t, os.WriteFile(s.Path(name), []byte(guardText), 0o600))
	}

	write(t, s.writer(), nextEntry, nil)
	requireFile(t, s.reader(), nextEntry, nil)
	listed, err := s.reader().List(ctx, "")
	require.NoError(t, err)
	require.Len(t, listed, 1)
	require.Equal(t, "log", listed[0].Name())
	for _, name := range []string{fenceGuard, hintsGuard, hintsGuard + "/own"} {
		require.ErrorIs(t, errorOf(s.reader().Open(ctx, name)), fs.ErrNotExist, name)
	}
}

func TestARunningProcessFollowsATargetThatIsEmptied(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	empty := func() {
		require.NoError(t, os.RemoveAll(s.String()))
		require.NoError(t, os.Mkdir(s.String(), 0o700))
	}
	running, following := s.writer(), s.reader()
	write(t, running, entryName, nil)
	requireFile(t, following, entryName, nil)

	empty()
	write(t, running, "standby/a", nil)
	require.ErrorIs(t, errorOf(running.List(ctx, "log")), fs.ErrNotExist)
	write(t, running, entryName, nil)
	fresh := s.reader()
	require.NoError(t, errorOf(fresh.List(ctx, "")))
	requireFile(t, fresh, entryName, nil)
	requireDamage(t, errorOf(read(t, fresh, "standby/a")), "another target")

	empty()
	write(t, s.writer(), entryName, []byte("of another process"))
	for _, p := range []backend.Place{running, following} {
		require.ErrorIs(t, errorOf(read(t, p, entryName)), fault.Busy)
		requireFile(t, p, entryName, []byte("of another process"))
	}
}

type recording struct {
	backend.Place
	opened []string
}

func (r *recording) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r.opened = append(r.opened, name)
	return r.Place.Open(ctx, name)
}

func TestReadingNeedsNoMarkerWhileFilesDecrypt(t *testing.T) {
	s := newSite(t)
	write(t, s.writer(), entryName, nil)
	inner := &recording{Place: s.Dir}
	p := New(inner, s.writerKey, "target")
	requireFile(t, p, entryName, nil)
	require.ErrorIs(t, errorOf(read(t, p, nextEntry)), fs.ErrNotExist)
	require.Equal(t, []string{entryName, nextEntry}, inner.opened)
}
