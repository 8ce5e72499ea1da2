package lowimpact

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/kernel"
)

const childVar = "ZODBREPL_TEST_NICE"

// TestMain also runs the child process: a process cannot raise its priority again.
func TestMain(m *testing.M) {
	if l := os.Getenv(childVar); l != "" {
		child(Priority(l))
		return
	}
	os.Exit(m.Run())
}

// child applies the level and prints the nice value and I/O priority of every thread, later ones included.
func child(l Priority) {
	if err := SetPriority(l); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	begin := make(chan struct{})
	for range 8 {
		go func() { // blocked threads make the runtime start others
			var fds [2]int
			_ = unix.Pipe(fds[:])
			_, _ = unix.Read(fds[0], make([]byte, 1))
		}()
	}
	go close(begin)
	<-begin
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		id, _ := strconv.Atoi(t.Name())
		n, _ := unix.Getpriority(unix.PRIO_PROCESS, id)
		io, _ := kernel.IOPriority(id)
		fmt.Println(20-n, io>>classShift, io&7)
	}
}

func threadsOf(t *testing.T, l Priority, with ...string) []string {
	t.Helper()
	exe, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(append(with, exe)[0], append(with, exe)[1:]...)
	cmd.Env = append(os.Environ(), childVar+"="+string(l))
	out, err := cmd.Output()
	require.NoError(t, err, "%s", out)
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	require.Greater(t, len(lines), 2)
	return lines
}

func TestApplyLowersEveryThread(t *testing.T) {
	for l, want := range map[Priority]string{Low: "10 2 7", Idle: "19 3 0"} {
		for _, line := range threadsOf(t, l) {
			require.Equal(t, want, line, string(l))
		}
	}
	was, err := unix.Getpriority(unix.PRIO_PROCESS, 0)
	require.NoError(t, err)
	for _, line := range threadsOf(t, None) {
		require.Regexp(t, fmt.Sprintf(`^%d `, 20-was), line)
	}
}

func TestAThreadThatIsBeingClonedIsNotMissed(t *testing.T) {
	listings, lowered := 0, []int{}
	list := func() ([]int, error) {
		if listings++; listings < 5 {
			return []int{1, 2}, nil
		}
		return []int{1, 2, 3}, nil
	}
	require.NoError(t, everyThread(list, func() int { return 3 }, func(id int) error {
		lowered = append(lowered, id)
		return nil
	}))
	require.Equal(t, []int{1, 2, 3}, lowered)
}

func TestApplyRaisesNoPriority(t *testing.T) {
	for _, line := range threadsOf(t, Low, "nice", "-n", "15") {
		require.Equal(t, "15 2 7", line)
	}
}

func TestLevelsHaveNames(t *testing.T) {
	for _, l := range []Priority{None, Low, Idle} {
		got, err := ParsePriority(string(l))
		require.NoError(t, err)
		require.Equal(t, l, got)
	}
	_, err := ParsePriority("high")
	require.ErrorContains(t, err, "expected none, low or idle")
}
