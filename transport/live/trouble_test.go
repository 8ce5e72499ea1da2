package live_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// failures counts the times that a target began to fail, and those that were over.
type failures struct{ began, over atomic.Int64 }

func (f *failures) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "commits are not reaching the target immediately") {
		f.began.Add(1)
	}
	if strings.Contains(string(line), "commits are reaching the target immediately again") {
		f.over.Add(1)
	}
	return len(line), nil
}

// A live backup reaches its target over a line and a server that fail in all ways, one after the other.
func TestATargetOnAnotherHostHasEverythingAfterEachTrouble(t *testing.T) {
	s := newSite(t)
	h, home := sshtest.StartTrusted(t, sshtest.Options{})
	line := sshtest.NewProxy(t, h.Addr)
	home.TrustAt(line.Addr, h)
	host, port, err := net.SplitHostPort(line.Addr)
	require.NoError(t, err)
	s.target = backend.Dir(filepath.Join(h.Dir, "target"))
	require.NoError(t, os.Mkdir(string(s.target), 0o755))
	url := sftp.Remote{User: sshtest.User, Host: host, Port: port, Path: string(s.target)}.String()
	over := transport.Options{Timeout: 100 * time.Millisecond,
		SSH: transport.SSHOptions{Timing: ssh.Timing{Pause: time.Millisecond}}}
	place, err := transport.Open(url, over)
	require.NoError(t, err)
	defer place.Close()
	s.o.Targets[0].Place = place
	s.o.Targets[0].Ship = func(ctx context.Context, known bool) error {
		_, err := transport.Ship(ctx, transport.ShipOptions{Repository: s.o.Repository, Targets: []string{url},
			Connect: over})
		return err
	}
	var failed failures
	s.o.Log = slog.New(slog.NewTextHandler(&failed, nil))
	s.o.DurableEvery = 20 * time.Millisecond
	s.run()
	s.until(s.target, "the first increment")

	for _, n := range []int64{1, 100, 600, 1100} {
		line.CutAfter(n)
		s.commit(1)
		s.until(s.target, "the line was cut in a frame")
	}

	during := func(trouble, end func()) {
		t.Helper()
		isOver := func() bool { return failed.over.Load() == failed.began.Load() }
		require.Eventually(t, isOver, time.Minute, time.Millisecond, "the trouble before")
		before := failed.began.Load()
		trouble()
		s.commit(2)
		require.Eventually(t, func() bool { return failed.began.Load() > before }, time.Minute, time.Millisecond)
		s.commit(1)
		end()
		s.until(s.target, "after the trouble")
	}
	t.Log("the line is cut in a frame, for long")
	during(func() { line.Refuse(true); line.CutAfter(700) }, func() { line.Refuse(false) })

	t.Log("the disk is full, in a frame")
	during(func() { h.SetRule(sshtest.Full(700)) }, func() { h.SetRule(nil) })

	t.Log("another repository is in its place")
	away, other := string(s.target)+"-away", string(s.target)+"-other"
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.CommitRandom(s.rng, 1, 100)
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(other, 0o755))
	_, err = incremental.Backup(t.Context(), incremental.BackupOptions{Data: g.Path(),
		Repository: backend.Dir(other)})
	require.NoError(t, err)
	had := sizes(t, other)
	during(func() {
		require.NoError(t, errors.Join(os.Rename(string(s.target), away), os.Rename(other, string(s.target))))
	}, func() {
		require.NoError(t, errors.Join(os.Rename(string(s.target), other), os.Rename(away, string(s.target))))
	})
	has := sizes(t, other)
	require.Equal(t, had, has, "nothing was written into the other one")
	require.NoError(t, s.end())
}
