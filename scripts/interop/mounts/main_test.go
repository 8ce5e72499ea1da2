//go:build interop

package mounts

import (
	"context"
	"log"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/scripts/interop/built"
	"zodbrepl/scripts/interop/guest"
)

const root = "../../.."

var binary string

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "open" { // in a guest
		if _, err := backend.Dir("/mnt/zodb").Open(context.Background(), os.Args[2]); err != nil {
			log.Fatal(err)
		}
		return
	}
	built.Main(m, root, &binary, func() error {
		image := exec.Command("../guest/image.sh")
		image.Stderr = os.Stderr
		return image.Run()
	})
}

// newLAN returns a switch whose guests have the files of the tests in /host.
func newLAN(t testing.TB) *guest.LAN {
	lan := guest.NewLAN(t, root)
	out, err := exec.Command("sh", "-ec", `cp -r "$@" *.py "$0"; chmod -R a+rX "$0"`, lan.Shared, binary, os.Args[0],
		root+"/scripts/systemd").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return lan
}
