//go:build interop

package machine_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/machine"
)

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", cmd, out)
	return strings.TrimSpace(string(out))
}

// connects reports whether the first machine reaches the second one.
func connects(from, to *machine.Machine) bool {
	return from.Command("timeout", "1", "bash", "-c", "exec 3<>/dev/tcp/"+to.Name+"/7777").Run() == nil
}

func TestMachinesBootAndReachEachOther(t *testing.T) {
	lan := machine.NewLAN(t)
	a, b := lan.Add("a"), lan.Add("b")
	a.Write("/srv/here", "kept", 0o600)
	b.Write("/etc/systemd/system/echo.socket", "[Socket]\nListenStream=7777\nAccept=yes\n", 0o644)
	b.Write("/etc/systemd/system/echo@.service", "[Service]\nExecStart=/bin/true\n", 0o644)
	a.Boot()
	b.Boot()
	require.Equal(t, "systemd", output(t, a.Command("cat", "/proc/1/comm")))
	output(t, b.Command("systemctl", "start", "echo.socket"))
	require.True(t, connects(a, b))
	b.Cable(false)
	require.False(t, connects(a, b))
	b.Cable(true)

	a.Cut()
	a.Boot()
	require.Equal(t, "kept", output(t, a.Command("cat", "/srv/here")), "the disk outlives a power cut")
	require.True(t, connects(a, b))
	a.PowerOff()
}

// A peer that has the former hardware address in its ARP cache sends into the void, for up to a minute.
func TestAPowerCutChangesNoHardwareAddress(t *testing.T) {
	lan := machine.NewLAN(t)
	machines := []*machine.Machine{lan.Add("a"), lan.Add("b")}
	hardware := regexp.MustCompile(`link/ether \S+`)
	ofHost := func() string { return hardware.FindString(output(t, lan.Command("ip", "link", "show", "dev", "lan"))) }
	for _, m := range machines {
		m.Boot()
	}
	host := ofHost()
	require.NotEmpty(t, host)
	for _, m := range machines {
		own := output(t, m.Command("cat", "/sys/class/net/eth0/address"))
		m.Cut()
		assert.Equal(t, host, ofHost(), "this host, while %s is off", m.Name)
		m.Boot()
		assert.Equal(t, host, ofHost(), "this host, when %s is back", m.Name)
		assert.Equal(t, own, output(t, m.Command("cat", "/sys/class/net/eth0/address")), m.Name)
	}
}

// A test process that is killed leaves no process, no file and no control group.
func TestAKilledTestLeavesNothing(t *testing.T) {
	const variable = "MACHINE_TEST_IS_KILLED"
	if os.Getenv(variable) != "" {
		m := machine.NewLAN(t).Add("a")
		m.Boot()
		fmt.Println("booted")
		time.Sleep(time.Hour)
	}
	dir := t.TempDir()
	cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"=1", "TMPDIR="+dir)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines := bufio.NewScanner(out)
	require.True(t, lines.Scan())
	require.Equal(t, "booted", lines.Text())
	made, err := filepath.Glob(filepath.Join(dir, "machines*"))
	require.NoError(t, err)
	require.Len(t, made, 1)
	groups := output(t, exec.Command("find", "/sys/fs/cgroup", "-name", filepath.Base(made[0])))
	require.NotEmpty(t, groups)

	require.NoError(t, cmd.Process.Kill())
	_ = cmd.Wait()
	require.Eventually(t, func() bool {
		_, files := os.Stat(made[0])
		_, group := os.Stat(groups)
		return os.IsNotExist(files) && os.IsNotExist(group)
	}, time.Minute, 50*time.Millisecond)
}
