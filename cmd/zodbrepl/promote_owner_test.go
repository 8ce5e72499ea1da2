package main

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
)

// Without these capabilities, root is denied as on NFS with root_squash.
func TestRootPromotesAsTheOwnerWhereItMayNotRead(t *testing.T) {
	const caps = "-dac_override,-dac_read_search"
	a := newAccounts(t, 0o022)
	if exec.Command("setpriv", "--bounding-set="+caps, "true").Run() != nil {
		t.Skip("setpriv cannot drop capabilities")
	}
	master, repo, data := a.path("one/Data.fs"), a.path("one/repo"), a.path("two/Data.fs")
	success(t, "backup", "-f", master, "-r", repo)
	success(t, "watch", "--once", "--from", repo, "-f", data)
	a.grow("one", false)
	success(t, "backup", "-f", master, "-r", repo)
	second := a.path("one/second") // another copy, which is ahead
	require.NoError(t, exec.Command("cp", "-a", repo, second).Run())
	a.grow("one", false)
	success(t, "backup", "-f", master, "-r", second)
	t.Setenv("ZODBREPL_TARGETS", second)
	require.NoError(t, exec.Command("chmod", "700", repo, second).Run())
	require.NoError(t, exec.Command("chmod", "-R", "g+rwX", a.path("two")).Run()) // root's own disk, by the group

	out, _ := exec.Command("setpriv", "--bounding-set="+caps, "--inh-caps="+caps, "--groups", fmt.Sprint(zope),
		a.binary, "promote", "-f", data, "--exec", "echo started by $(id -u); false").CombinedOutput()
	require.Contains(t, string(out), "started by 0")
	require.Contains(t, string(out), "2 increments applied just now")
	restoretest.RequireExpired(t, restoretest.Read(t, master), restoretest.Read(t, data))
}
