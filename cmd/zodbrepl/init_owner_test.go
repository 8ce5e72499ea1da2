package main

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
)

// Without these capabilities, root is denied as on NFS with root_squash.
func TestInitContinuesAsTheOwnerWhereRootIsDenied(t *testing.T) {
	const caps = "-dac_override,-dac_read_search"
	for name, c := range map[string]struct {
		databases           int
		option, place, want string
	}{
		"empty target":   {1, "--target", "two/repo", "retention   keep-"},
		"used target":    {1, "--target", "two", "prune-targets is off"},
		"subdirectories": {2, "--target", "two/repo", "wrote .*two/repo/2"},
		"new repository": {1, "-r", "two/new", "wrote .*two/new"},
		"old repository": {1, "-r", "two", "preflight   (OK|WARNING)"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAccounts(t, 0o022)
			if exec.Command("setpriv", "--bounding-set="+caps, "true").Run() != nil {
				t.Skip("setpriv cannot drop capabilities")
			}
			data := []string{a.path("one/Data.fs"), a.path("one/Other.fs")}
			require.NoError(t, exec.Command("cp", "-p", data[0], data[1]).Run())
			require.NoError(t, exec.Command("chmod", "-R", "a+rX", a.path("one")).Run()) // root's own disk
			require.NoError(t, os.Chmod(a.path("two"), 0o750))
			cmd := exec.Command("setpriv", "--bounding-set="+caps, "--inh-caps="+caps, a.binary, "init",
				writeZEOConf(t, a.dir, data[:c.databases]...), "-o", a.path("z"), c.option, a.path(c.place))
			if c.option != "-r" {
				cmd.Args = append(cmd.Args, "-r", a.path("repo"))
			}
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Regexp(t, c.want, string(out))
			fi, err := os.Stat(a.path("z"))
			require.NoError(t, err)
			require.Zero(t, app.UIDOf(fi), "the rest runs as root")
		})
	}
}
