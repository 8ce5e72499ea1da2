//go:build interop

package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/cached"
)

// zeoSite is a host with a zeo.conf in the usual place. All hosts of a test have the same socket.
type zeoSite struct {
	t                       *testing.T
	dir, data, conf, socket string
}

func newZEOSite(t *testing.T, socket, zeo string) zeoSite {
	dir := t.TempDir()
	s := zeoSite{t: t, dir: dir, socket: socket, data: filepath.Join(mkdir(t, dir, "var"), "Data.fs"),
		conf: filepath.Join(mkdir(t, dir, "etc"), "zeo.conf")}
	text := fmt.Sprintf("<zeo>\naddress %s\n%s\n</zeo>\n<filestorage 1>\npath %s\n</filestorage>\n",
		socket, zeo, s.data)
	require.NoError(t, os.WriteFile(s.conf, []byte(text), 0o644))
	return s
}

// serve starts the real server, and returns the function that kills it.
func (s zeoSite) serve() (kill func()) {
	server := exec.Command(python(s.t, ".venv"), "-m", "ZEO.runzeo", "-C", s.conf)
	require.NoError(s.t, server.Start())
	kill = func() {
		if server.ProcessState == nil {
			_ = server.Process.Kill()
			_ = server.Wait()
			os.Remove(s.socket)
		}
	}
	s.t.Cleanup(kill)
	return kill
}

func TestNoRealClientKeepsShowingALostCommit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		zeo  string
		lose func(t *testing.T, old, other zeoSite, target string) (master zeoSite)
	}{
		"promote, with a longer queue": {"invalidation-queue-size 150",
			func(t *testing.T, _, other zeoSite, target string) zeoSite {
				zodbrepl(t, "watch", "--once", "--from", target, "-f", other.data)
				zodbrepl(t, "promote", "-f", other.data)
				return other
			}},
		"a rollback": {"", func(t *testing.T, old, _ zeoSite, _ string) zeoSite {
			config := old.dir + "/zodbrepl.yaml"
			text := fmt.Sprintf("data: %q\nrepository: %q\n", old.data, old.dir+"/repo")
			require.NoError(t, os.WriteFile(config, []byte(text), 0o600))
			zodbrepl(t, "recover", "--in-place", "--at", "name:good", "--config", config)
			return old
		}},
		"recover --if-missing": {"", func(t *testing.T, old, _ zeoSite, _ string) zeoSite {
			require.NoError(t, os.RemoveAll(filepath.Dir(old.data)))
			zodbrepl(t, "recover", "--if-missing", "-r", old.dir+"/repo", "-o", old.data)
			return old
		}},
		"init --restore": {"", func(t *testing.T, _, other zeoSite, target string) zeoSite {
			zodbrepl(t, "init", other.conf, "--restore", "--old-master-off", "--target", target,
				"-r", other.dir+"/repo", "-o", other.dir+"/zodbrepl.yaml")
			return other
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sockets, err := os.MkdirTemp("", "zeo") // a socket's path must be short
			require.NoError(t, err)
			t.Cleanup(func() { os.RemoveAll(sockets) })
			socket, target := sockets+"/s", t.TempDir()
			old, other := newZEOSite(t, socket, c.zeo), newZEOSite(t, socket, c.zeo)
			clients := cached.Clients{T: t, Address: socket,
				Python: func(args ...string) *exec.Cmd { return exec.Command(python(t, ".venv"), args...) }}

			kill := old.serve()
			clients.Create()
			repo := mkdir(t, old.dir, "repo")
			zodbrepl(t, "backup", "-f", old.data, "-r", repo, "--target", target, "--name", "good")
			clients.See()
			kill()

			master := c.lose(t, old, other, target)
			kill = master.serve()
			clients.RequireForgotten()

			// Nobody has committed since. A client refuses a server whose last transaction is before its own.
			clients.Pack()
			require.FileExists(t, master.data+".old")
			kill()
			master.serve()
			clients.RequireForgotten()
			clients.Commit()
		})
	}
}

func TestZODBPacksAndUndoesTheEmptyTransactionsWithoutChangingTheRoot(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		dir := t.TempDir()
		script := func(mode, data string) {
			out, err := exec.Command(python(t, p.venv), "pack_promoted.py", mode, data).CombinedOutput()
			require.NoError(t, err, "%s", out)
		}

		master := dir + "/Data.fs"
		script("create", master)
		repo := mkdir(t, dir, "repo")
		for _, host := range []string{"b", "c"} {
			zodbrepl(t, "backup", "-f", master, "-r", repo)
			master = mkdir(t, dir, host) + "/Data.fs"
			zodbrepl(t, "watch", "--once", "--from", repo, "-f", master)
			zodbrepl(t, "promote", "-f", master)
		}
		script("check", master)
	})
}
