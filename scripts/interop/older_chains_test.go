//go:build interop

package interop

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

func TestRelease10AndRepozoUseATargetThatGotItsOlderChainsLater(t *testing.T) {
	eachOfReleases(t, []string{"801be6c6"}, func(t *testing.T, _, program string) {
		for state, reach := range packedStates {
			t.Run(state, func(t *testing.T) {
				s := newPackedSite(t, newPeer(t, ".venv"), program)
				reach(s)
				late, released := mkdir(t, s.dir, "late"), s.hostWith(program)
				ship := []string{"ship", "-r", s.path(ownCopy), "--target", late}
				released.exits(0, ship...)
				require.Less(t, len(s.stored(late)), len(s.stamps()))

				// Its first line of output follows the first increment.
				killed := exec.Command(binary, append(ship, "--all", "-v")...)
				killed.Env = released.env
				output, err := killed.StderrPipe()
				require.NoError(t, err)
				require.NoError(t, killed.Start())
				_, _ = output.Read(make([]byte, 1))
				_ = killed.Process.Signal(os.Kill)
				_ = killed.Wait()
				released.exits(0, "recover", "-r", late, "-o", s.path("killed.fs"))
				sameBytes(t, s.newest(), s.path("killed.fs"), "after the kill")

				zodbreplAt(t, s.stamp(), append(ship, "--all")...)
				require.Equal(t, s.stamps(), s.stored(late))
				s.repozoReads(late)
				for stamp, want := range s.points {
					testkit.RequireSame(t, want, []byte(released.try("repozo", "-R", "-r", late, "-D", stamp).stdout))
				}
				released.exits(0, "repair", "-r", late, "--from", s.path(ownCopy))
				released.exits(0, "verify", "-r", late)

				s.backUp("plain")
				released = s.hostWith(program)
				released.exits(0, ship...)
				released.exits(0, "watch", "--once", "--from", late, "--data", s.path("standby.fs"))
				sameBytes(t, s.newest(), s.path("standby.fs"), "the standby")
				released.exits(0, "prune", "-r", late, "--keep-last", "1")
				released.exits(0, "verify", "-r", late)
			})
		}
	})
}
