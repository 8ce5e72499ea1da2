package sftp_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// short ends a call to a silent peer after a moment. A busy machine is silent for as long, so it is only for calls
// that must fail.
var short = ssh.Timing{Dial: 20 * time.Second, Handshake: 20 * time.Second, Stall: 250 * time.Millisecond,
	Flush: 250 * time.Millisecond, Alive: 125 * time.Millisecond, Grace: 50 * time.Millisecond,
	Pause: time.Millisecond, MaxPause: time.Millisecond}

// mute accepts connections and sends nothing, or only its first words.
func mute(t *testing.T, words string) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { c.Close() })
			io.WriteString(c, words)
		}
	}()
	return l.Addr().String()
}

// A peer that falls silent at any point ends every call with an error that names the peer.
func TestASilentPeerEndsInAnError(t *testing.T) {
	ends := func(t *testing.T, call func() error) {
		t.Helper()
		begun := time.Now()
		done := make(chan error, 1)
		go func() { done <- call() }()
		select {
		case err := <-done:
			require.ErrorContains(t, err, "cannot be reached")
			require.NotEmpty(t, fault.Next(err))
			require.NotEmpty(t, fault.Kept(err))
			t.Logf("after %s: %v", time.Since(begun).Round(time.Millisecond), err)
		case <-time.After(time.Minute):
			t.Fatal("the call does not end")
		}
	}
	quick := short
	quick.Handshake = 200 * time.Millisecond
	o := ssh.Options{Timing: quick, Patience: noPatience}
	list := func(t *testing.T, addr, dir string) error {
		target := sftp.New(remote(t, addr, dir), o)
		defer target.Close()
		_, err := target.List(t.Context(), "")
		return err
	}
	t.Run("before it has said a word", func(t *testing.T) {
		sshtest.NewHome(t)
		addr := mute(t, "")
		ends(t, func() error { return list(t, addr, "/srv") })
	})
	t.Run("after its first words", func(t *testing.T) {
		sshtest.NewHome(t)
		addr := mute(t, "SSH-2.0-OpenSSH_9.2\r\n")
		ends(t, func() error { return list(t, addr, "/srv") })
	})
	for _, bytes := range []int64{100, 1500, 2500} {
		t.Run(fmt.Sprintf("after %d bytes of the handshake", bytes), func(t *testing.T) {
			h, home := sshtest.StartTrusted(t, sshtest.Options{})
			p := sshtest.NewProxy(t, h.Addr)
			home.TrustAt(p.Addr, h)
			p.SilentAfter(bytes)
			ends(t, func() error { return list(t, p.Addr, h.Dir) })
		})
	}
	for _, op := range []string{"init", "opendir"} {
		t.Run("when it is opened, at "+op, func(t *testing.T) {
			h, _ := sshtest.StartTrusted(t, sshtest.Options{Rule: sshtest.When(sshtest.Hang, op)})
			ends(t, func() error { return list(t, h.Addr, h.Dir) })
		})
	}
	put := func(ctx context.Context, target *sftp.Target) error {
		content := make([]byte, 3<<20)
		_, err := target.Put(ctx, "file", bytes.NewReader(content), int64(len(content)), nil)
		return err
	}
	for i, c := range []struct {
		op   string
		call func(ctx context.Context, target *sftp.Target) error
	}{
		{"readdir", func(ctx context.Context, target *sftp.Target) error {
			_, err := target.List(ctx, "")
			return err
		}},
		{"read", func(ctx context.Context, target *sftp.Target) error {
			r, err := target.Open(ctx, "there")
			if err == nil {
				_, err = io.ReadAll(r)
			}
			return err
		}},
		{"open", put}, {"write", put}, {"fsync", put}, {"close", put},
		{"posix-rename", func(ctx context.Context, target *sftp.Target) error {
			return target.Replace(ctx, "there")
		}},
	} {
		for _, drop := range []bool{false, true} {
			name, verdict := "everything", sshtest.Hang
			if drop {
				name, verdict = "that request alone is never answered", sshtest.Drop
			}
			t.Run("at "+c.op+", "+name, func(t *testing.T) {
				if drop == (i%2 == 0) {
					testkit.Long(t, "each case waits for a timeout, and this request has another one")
				}
				h, _ := sshtest.StartTrusted(t, sshtest.Options{})
				for _, name := range []string{"there", "there.tmp"} {
					require.NoError(t, os.WriteFile(filepath.Join(h.Dir, name), make([]byte, 1<<20), 0o644))
				}
				target := open(t, h, ssh.Options{Timing: short, Patience: noPatience})
				h.SetRule(sshtest.When(verdict, c.op))
				ends(t, func() error { return c.call(t.Context(), target) })
				require.NoFileExists(t, filepath.Join(h.Dir, "file"))
				require.FileExists(t, filepath.Join(h.Dir, "there"))
			})
		}
	}
}

// A server that takes long to make a file durable, but answers keep-alives, is waited for.
func TestAServerThatIsSlowToMakeFilesDurableIsWaitedFor(t *testing.T) {
	testkit.Long(t, "every other request must be answered within two seconds of real time")
	slow := hurried
	slow.Stall, slow.Alive = 2*time.Second, time.Second
	h, _ := sshtest.StartTrusted(t, sshtest.Options{Rule: sshtest.Once(1, func(r sshtest.Request) sshtest.Verdict {
		if r.Op == "fsync" {
			return sshtest.Late(slow.Stall + slow.Stall/2)
		}
		return sshtest.Pass
	})})
	target := open(t, h, ssh.Options{Timing: slow})
	require.NoError(t, backend.WriteFile(t.Context(), target, "file", []byte("content")))
	require.FileExists(t, filepath.Join(h.Dir, "file"))
	require.Equal(t, 1, connections(h), "the connection was replaced")
}
