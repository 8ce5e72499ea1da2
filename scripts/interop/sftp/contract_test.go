//go:build interop

package sftp

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
	"zodbrepl/transport/placetest"
)

// places makes empty targets, each a new directory of one server.
func (s *sshd) places(t *testing.T) func(t *testing.T) placetest.Place {
	h := sshtest.NewHome(t)
	s.trust(h)
	h.AddKey("id_ed25519", s.Key)
	return func(t *testing.T) placetest.Place {
		t.Helper()
		dir, err := os.MkdirTemp(s.Dir, "target")
		require.NoError(t, err)
		require.NoError(t, os.Chmod(dir, 0o755))
		s.give(dir)
		return s.place(t, filepath.Base(dir))
	}
}

// place opens a directory below the server's.
func (s *sshd) place(t *testing.T, name string) placetest.Place {
	t.Helper()
	return s.placeBy(t, name, transport.SSHOptions{})
}

func (s *sshd) placeBy(t *testing.T, name string, o transport.SSHOptions) placetest.Place {
	t.Helper()
	open := func(sub string) backend.Place {
		place, err := transport.Open(s.URL(filepath.Join(name, sub)), transport.Options{SSH: o})
		require.NoError(t, err)
		t.Cleanup(func() { place.Close() })
		return place
	}
	return placetest.Place{Place: open(""), Dir: filepath.Join(s.Dir, name), Sub: open}
}

func TestContractWithTheRealSSHD(t *testing.T) {
	for _, c := range []struct {
		name string
		o    sshdOptions
	}{
		{"with a chroot", sshdOptions{chroot: true}},
		{"without extensions", sshdOptions{internal: "-P fsync,posix-rename,statvfs,fstatvfs,hardlink,limits"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !c.o.chroot {
				testkit.Long(t, "transport/sftp has the contract of a server without extensions")
			}
			placetest.Contract(t, startSSHD(t, c.o).places(t))
		})
	}
}

// The system's own ssh carries SFTP instead of ours.
func TestContractThroughTheCommand(t *testing.T) {
	testkit.Long(t, "each case starts ssh, and only the carrier differs from the test above")
	s := startSSHD(t, sshdOptions{})
	fresh := s.places(t)
	h := s.home()
	command := "ssh -F none -oUserKnownHostsFile=" + h.Path("known_hosts") + " -i " + h.Path("id_ed25519")
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		p := fresh(t)
		return s.placeBy(t, filepath.Base(p.Dir), transport.SSHOptions{Command: command})
	})
}

// A server that may only be read from refuses as such: by its own option, by the rights of the account, by the mount.
func TestAReadOnlyServer(t *testing.T) {
	for _, c := range []struct {
		name  string
		o     sshdOptions
		close func(t *testing.T, dir string)
	}{
		{"internal-sftp -R", sshdOptions{internal: "-R"}, func(t *testing.T, dir string) {}},
		{"internal-sftp -R in a chroot", sshdOptions{internal: "-R", chroot: true}, func(t *testing.T, dir string) {}},
		{"a directory of another user", sshdOptions{},
			func(t *testing.T, dir string) { run(t, "chown", "-R", "root", dir) }},
		{"a mount that is read-only", sshdOptions{}, func(t *testing.T, dir string) {
			run(t, "mount", "--bind", dir, dir)
			t.Cleanup(func() { exec.Command("umount", "-l", dir).Run() })
			run(t, "mount", "-o", "remount,bind,ro", dir)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startSSHD(t, c.o)
			p := s.places(t)(t)
			placetest.Seed(t, p.Dir)
			s.give(p.Dir)
			c.close(t, p.Dir)
			placetest.ReadOnly(t, p)
		})
	}
}

func TestAServerWhoseDiskIsFull(t *testing.T) {
	s := startSSHD(t, sshdOptions{small: "6m"})
	placetest.Full(t, s.places(t)(t), 7<<20, func() { run(t, "mount", "-o", "remount,size=16m", s.Dir) })
}

func TestAServerWhoseDiskIsFullAndThatCannotSaySo(t *testing.T) {
	s := startSSHD(t, sshdOptions{small: "6m", internal: "-P statvfs,fstatvfs"})
	p := s.places(t)(t)
	_, err := p.Put(t.Context(), "file", bytes.NewReader(make([]byte, 7<<20)), 7<<20, nil)
	require.ErrorContains(t, err, s.Addr)
	require.Contains(t, fault.Next(err), "full",
		"the server says Failure: the error can only name the possible reasons")
	require.NoFileExists(t, filepath.Join(p.Dir, "file"))
}

// A shared mount is a target as well.
func TestADirectoryWhoseDiskIsFull(t *testing.T) {
	dir := t.TempDir()
	run(t, "mount", "-t", "tmpfs", "-o", "size=6m", "interop", dir)
	t.Cleanup(func() { exec.Command("umount", "-l", dir).Run() })
	p := placetest.Place{Place: backend.Dir(dir), Dir: dir}
	placetest.Full(t, p, 7<<20, func() { run(t, "mount", "-o", "remount,size=16m", dir) })
	run(t, "rm", "-r", filepath.Join(dir, "published"))
}

func TestAReadOnlyDirectory(t *testing.T) {
	dir := t.TempDir()
	placetest.Seed(t, dir)
	run(t, "mount", "--bind", dir, dir)
	t.Cleanup(func() { exec.Command("umount", "-l", dir).Run() })
	run(t, "mount", "-o", "remount,bind,ro", dir)
	placetest.ReadOnly(t, placetest.Place{Place: backend.Dir(dir), Dir: dir})
}
