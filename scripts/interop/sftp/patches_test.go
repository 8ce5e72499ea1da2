//go:build interop

package sftp

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

// zeo is a real server.
type zeo struct {
	t      *testing.T
	socket string
}

func startZEO(t *testing.T, data string) zeo {
	dir, err := os.MkdirTemp("", "zeo") // the path of a socket must be short
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	z := zeo{t, filepath.Join(dir, "socket")}
	start(t, exec.Command(root+"/.venv/bin/runzeo", "-a", z.socket, "-f", data))
	return z
}

func (z zeo) client(statement string) {
	run(z.t, root+"/.venv/bin/python", "-c", "import os, sys, ZEO, persistent.list\n"+
		"db = ZEO.DB(sys.argv[1], wait_timeout=180)\n"+statement+"\ndb.close()", z.socket)
}

func (z zeo) commit(key string, size int) {
	z.client(fmt.Sprintf("with db.transaction() as c: c.root.%s = persistent.list.PersistentList([os.urandom(%d)])",
		key, size))
}

func TestALivePackIsAPatchAndCommitsPassTheNextWholeFile(t *testing.T) {
	testkit.Long(t, "it sends a large file twice")
	t.Parallel()
	const size, rate = 64 << 20, 512 << 10 // two minutes for the whole file
	s := startSSHD(t, sshdOptions{})
	p := sshtest.NewProxy(t, s.Addr)
	h := s.home(p.Addr)
	m, data := newMaster(t, h), filepath.Join(t.TempDir(), "Data.fs")
	z, target := startZEO(t, m.data), s.URLAt(p.Addr)+"?patches=yes"
	z.commit("ballast", size)
	live := func(options ...string) *running {
		return start(t, command(h, append([]string{"backup", "--live", "--increment-every", "1h", "--increment-size",
			"128KiB", "--full-above", "1%", "--nice", "none",
			"-f", m.data, "-r", m.repo, "--target", target}, options...)...))
	}
	good(t, h, "backup", "-f", m.data, "-r", m.repo, "--target", target)
	backup := live("--limit-rate", fmt.Sprint(rate))
	watch := start(t, command(h, "watch", "--from", s.URL(), "--data", data, "--interval", "200ms"))
	arrives := func(what string) {
		want, err := os.Stat(m.data)
		require.NoError(t, err)
		until(t, what+" arrives", func() bool {
			got, err := os.Stat(data)
			return err == nil && got.Size() == want.Size() && sameFile(m.data, data)
		})
	}
	arePatches := func() (are []bool) {
		fulls, _ := filepath.Glob(filepath.Join(s.Dir, "*.fsz"))
		for _, path := range fulls {
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			are = append(are, bytes.HasPrefix(b, []byte("zrpatch1")))
		}
		return are
	}
	packs := func() {
		z.commit("page", 1000)
		arrives("the commit before the pack")
		sent := p.Up()
		z.client("db.pack()")
		z.commit("page", 1000)
		arrives("the commit after the pack")
		require.Less(t, p.Up()-sent, int64(size/10))
	}
	arrives("the first backup")
	packs()
	require.Equal(t, []bool{false, true}, arePatches())

	z.commit("upload", size/90) // makes a full backup due
	underWay(t, s.Dir, "*.fsz*.tmp", 0)
	z.commit("page", 1000)
	arrives("a commit during the upload")
	require.Equal(t, []bool{false, true}, arePatches(), "the commits have waited for the whole file")
	before := entries(s.Dir)
	require.NoError(t, backup.Process.Kill())
	backup.wait()
	backup = live()
	until(t, "the whole file arrives", func() bool { return entries(s.Dir) > before && len(arePatches()) == 3 })
	packs()
	require.Equal(t, []bool{false, true, false, true}, arePatches())

	for _, service := range []*running{backup, watch} {
		require.NoError(t, service.Process.Signal(syscall.SIGTERM))
		r := service.wait()
		require.Zero(t, r.code, r.stderr)
	}
	recovered := filepath.Join(t.TempDir(), "Data.fs")
	good(t, h, "recover", "-r", s.URL(), "-o", recovered)
	require.True(t, sameFile(m.data, recovered))
	good(t, h, "verify", "-r", s.URL())
}
