package main

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

// onFullDisk runs commands while the target is on a file system that is filled to its last block before each of them.
func (s *nightly) onFullDisk(lines ...string) {
	s.t.Helper()
	script := []string{`cp -a "$0" before`, `mount -t tmpfs -o size=4m tmpfs "$0"`, `cp -a before/. "$0"`}
	for _, line := range lines {
		script = append(script, `! cat /dev/zero 2>/dev/null >>"$0/fill"`,
			"zodbrepl '"+strings.ReplaceAll(s.expand(line), " ", "' '")+"'")
	}
	script = append(script, `rm "$0/fill"`, `cp -a "$0" after`, `umount "$0"`, `rm -r "$0" before`, `mv after "$0"`)

	out, err := exec.Command("unshare", "-m", "sh", "-c", strings.Join(script, " && "), s.dir).CombinedOutput()
	require.NoError(s.t, err, string(out))
}

func TestHoldsAndNamesEndOnAFullDiskAndAPruneFreesIt(t *testing.T) {
	testkit.NeedRoot(t, "it mounts a file system")
	for _, kind := range []string{"directory", "encrypted directory"} {
		t.Run(kind, func(t *testing.T) {
			s := newNightly(t, kind, "targets: ['WRITE']")
			s.nights(1, 1, "backup --name launch")
			s.run(0, "watch B --from READ --once --node-name b")
			s.run(0, "watch --data out/Data.fs --no-blobs --from READ --once --node-name c")
			require.NoError(t, os.RemoveAll("b"))
			s.nights(3, 1, "backup --full")
			require.Len(t, s.holds(), 2)

			s.onFullDisk("retire b")
			require.Len(t, s.holds(), 1, "the other standby still holds its chain")

			t.Setenv("ZODBREPL_CONFIG", "")
			s.onFullDisk("prune -r WRITE --drop-name launch", "prune -r WRITE --keep-last 1 --ignore-standbys")
			require.Len(t, s.chains(s.dir), 1)
			s.run(0, "verify -r READ")
		})
	}
}

// withoutSpace is a directory in which no file can be created.
type withoutSpace struct{ backend.Dir }

func (withoutSpace) Create(context.Context, string, []byte) error { return syscall.ENOSPC }

func TestTheNextPruneFinishesOneThatDiedWhileItMadeSpace(t *testing.T) {
	// It removes the hint, two deltas, and then a base and its patch, each after its .dat.
	for _, removed := range []int{2, 4, 5, 7} {
		s := newPacking(t, "directory", 1)
		s.run(0, "backup --full A -r repo --target WRITE")

		ctx := crashpoint.With(hostContext(t), func(string) {
			if removed--; removed == 0 {
				panic("killed")
			}
		})
		require.PanicsWithValue(t, "killed", func() {
			place := withoutSpace{backend.Dir(s.dir)}
			_, _ = retention.Prune(ctx, place, retention.Options{Keep: retention.Keep{Last: 1}})
		})

		s.run(0, "prune -r READ --keep-last 1")
		s.requireForms("READ", "W")
		s.run(0, "verify -r READ")
	}
}
