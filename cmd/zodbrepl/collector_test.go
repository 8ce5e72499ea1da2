package main

import (
	"math"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/daemon"
)

// percent returns what the collector is set to.
func percent() int {
	now := debug.SetGCPercent(-1)
	debug.SetGCPercent(now)
	return now
}

func TestLittleMemoryInUseGivesNoRoomForMuchGarbage(t *testing.T) {
	for _, used := range []int{0, 1 << 20, 4 << 20, 20 << 20, daemon.RoomyHeap, 200 << 20} {
		percent := daemon.PercentFor(used)
		grows := max(used+used*percent/100, 4<<20*percent/100) // the runtime's rule
		require.LessOrEqual(t, grows, max(daemon.RoomyHeap, used+used/4), "%d bytes in use", used)
		require.Greater(t, grows, daemon.RoomyHeap*9/10)
	}
}

func TestGarbageDoesNotTakeACommandOverItsLimit(t *testing.T) {
	for _, used := range []int{50 << 20, 56 << 20, 62 << 20} {
		require.LessOrEqual(t, used+used*daemon.PercentFor(used)/100, daemon.TightHeap, "%d bytes in use", used)
	}
}

func TestTheCollectorStartsLateAndIsTightWhenMuchIsInUse(t *testing.T) {
	// Nothing ends collectLater, and it would slow down all later tests of this process.
	if os.Getenv("COLLECTOR_TEST") == "" {
		self, err := os.Executable()
		require.NoError(t, err)
		child := exec.Command(self, "-test.v", "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "COLLECTOR_TEST=child")
		out, err := child.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), "--- PASS: "+t.Name())
		return
	}
	debug.FreeOSMemory() // so that no collection is under way, and the limit starts none
	debug.SetMemoryLimit(math.MaxInt64)
	daemon.CollectLater()
	require.Equal(t, daemon.StartPercent, percent())
	limit := func() int64 { return debug.SetMemoryLimit(-1) }
	require.EqualValues(t, daemon.RoomyLimit, limit(), "it holds if the percentage is set late")
	collected := func(ok func(percent int) bool) func() bool {
		return func() bool {
			runtime.GC()
			return ok(percent())
		}
	}
	until(t, "little is in use", collected(func(p int) bool { return p != daemon.StartPercent && p > daemon.GcPercent }))
	require.Less(t, limit(), int64(2*daemon.RoomyLimit))
	much := make([]byte, daemon.RoomyHeap)
	until(t, "much is in use", collected(func(p int) bool { return p == daemon.GcPercent }))
	require.Greater(t, limit(), int64(2*daemon.RoomyLimit), "a large index is not collected over and over")
	runtime.KeepAlive(much)
}
