// Package guest boots hosts that each have a kernel of their own: Debian's user-mode-linux, with its NFS, CIFS and
// ext4. Unlike one of package machine, a guest loses its page cache with the power, and its peers are told nothing.
//
//	lan := guest.NewLAN(t, root)
//	nas := lan.Add("nas")
//	nas.Boot()
//	nas.OK("systemctl start nfs-server")
//	nas.Cut()  // the power
//	nas.Boot() // with what was on its disk
//
// The network of the guests is a switch in the test's process, and leads nowhere else. They end with that process.
// image.sh builds their disk on first use, as root.
package guest

import (
	"embed"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// LAN is a switch with up to nine guests. Add them all before the first one boots.
type LAN struct {
	// Shared is the only directory of this host that the guests see, as /host.
	Shared string

	t      testing.TB
	image  string
	guests []*Guest
}

//go:embed init.sh agent.py
var scripts embed.FS

// NewLAN returns a switch without guests. root is the path of the checkout.
func NewLAN(t testing.TB, root string) *LAN {
	t.Helper()
	build := exec.Command(filepath.Join(root, "scripts/interop/guest/image.sh"))
	build.Stderr = os.Stderr
	image, err := build.Output()
	require.NoError(t, err)
	l := &LAN{t: t, image: strings.TrimSpace(string(image)), Shared: t.TempDir()}
	require.NoError(t, os.CopyFS(l.Shared, scripts))
	return l
}

// Add returns a new guest whose power is off. All guests know each other by name.
func (l *LAN) Add(name string) *Guest {
	l.t.Helper()
	g := &Guest{Name: name, Systemd: true, lan: l, number: byte(len(l.guests) + 1), dir: l.t.TempDir()}
	l.guests = append(l.guests, g)
	l.t.Cleanup(g.Cut)
	hosts := "127.0.0.1 localhost\n"
	for _, g := range l.guests {
		hosts += fmt.Sprintf("10.77.0.%d %s\n", g.number, g.Name)
	}
	require.NoError(l.t, os.WriteFile(filepath.Join(l.Shared, "hosts"), []byte(hosts), 0o644))
	return g
}

// connect forwards the frames of a guest until its port is closed. A hardware address ends with the guest's number.
func (l *LAN) connect(from *Guest, port net.Conn) {
	from.port.Store(&port)
	for frame := make([]byte, 64<<10); ; {
		n, err := port.Read(frame)
		if err != nil {
			return
		}
		for _, to := range l.guests {
			isForIt := to != from && (frame[0]&1 == 1 || frame[5] == to.number)
			if port := to.port.Load(); isForIt && port != nil && !from.unplugged.Load() && !to.unplugged.Load() {
				_, _ = (*port).Write(frame[:n]) // its power may be off
			}
		}
	}
}

// socketPair returns an end for this process, and one for a kernel.
func (l *LAN) socketPair(kind int) (net.Conn, *os.File) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, kind|syscall.SOCK_CLOEXEC, 0)
	require.NoError(l.t, err)
	ours := os.NewFile(uintptr(fds[0]), "socket")
	defer ours.Close()
	conn, err := net.FileConn(ours)
	require.NoError(l.t, err)
	return conn, os.NewFile(uintptr(fds[1]), "socket")
}
