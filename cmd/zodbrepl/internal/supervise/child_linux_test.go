package supervise

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestMain lets the test binary be a supervised program, whether or not a file system of this host may hang.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "adopts" {
		os.Exit(adopt())
	}
	if len(os.Args) != 3 || os.Args[1] != "supervised" {
		os.Exit(m.Run())
	}
	if os.Getenv(asideEnv) == "" {
		ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		code, _ := Options{stdout: os.Stdout, stderr: os.Stderr}.inChild(ctx, os.Args)
		os.Exit(code)
	}
	o := Options{Grace: time.Hour, Failure: 5}
	if os.Args[2] == "ignores" {
		o.Grace = time.Millisecond
	}
	code := Run(os.Args, o, func(ctx context.Context, _, _ io.Writer) int {
		fmt.Printf("working%s\n", os.Getenv(asideEnv))
		switch os.Args[2] {
		case "waits":
			<-ctx.Done()
			return 9
		case "ignores":
			time.Sleep(time.Hour)
		case "reads":
			text, _ := os.ReadFile("/dev/fd/3")
			fmt.Printf("%s", text)
		case "dies":
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
		return 7
	})
	if os.Args[2] == "hangs" {
		_, _ = io.Copy(io.Discard, os.Stdin) // open until the parent has exited
	}
	os.Exit(code)
}

func TestTheParentExitsWithTheCodeOfItsChild(t *testing.T) {
	for child, code := range map[string]int{"ends": 7, "hangs": 7, "waits": 9, "ignores": 5,
		"dies": 128 + int(syscall.SIGKILL)} {
		t.Run(child, func(t *testing.T) {
			cmd := exec.Command(os.Args[0], "supervised", child)
			_, err := cmd.StdinPipe()
			require.NoError(t, err)
			out, err := cmd.StdoutPipe()
			require.NoError(t, err)
			require.NoError(t, cmd.Start())
			line, err := bufio.NewReader(out).ReadString('\n')
			require.NoError(t, err)
			require.Equal(t, "working\n", line)
			if child == "waits" || child == "ignores" {
				require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			}
			require.Error(t, cmd.Wait())
			require.Equal(t, code, cmd.ProcessState.ExitCode())
		})
	}
}

// adopt is a service that gets the orphans of its descendants, as process 1 does. It prints the pid of one.
func adopt() int {
	if os.Getenv(asideEnv) == "" && unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != nil {
		return 1
	}
	o := Options{NoChild: true, IsService: true, Grace: time.Hour}
	return Run(os.Args, o, func(ctx context.Context, _, _ io.Writer) int {
		pid, _ := exec.Command("sh", "-c", "sleep 600 >/dev/null 2>&1 & echo $!").Output()
		fmt.Printf("%s", pid)
		<-ctx.Done()
		return 9
	})
}

func TestAServiceThatAdoptsOrphansLeavesNoZombie(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "adopts")
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	var orphan int
	_, err = fmt.Fscan(out, &orphan)
	require.NoError(t, err)

	require.NoError(t, syscall.Kill(orphan, syscall.SIGKILL))
	require.Eventually(t, func() bool { return syscall.Kill(orphan, 0) != nil }, time.Minute, time.Millisecond)
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Error(t, cmd.Wait())
	require.Equal(t, 9, cmd.ProcessState.ExitCode())
}

func TestAServiceRunsInItsOwnProcess(t *testing.T) {
	require.Equal(t, os.Getpid(), run(t.Context(), nil, Options{NoChild: true},
		func(context.Context) int { return os.Getpid() }))
}

func TestOnlyAServedFileSystemMayHang(t *testing.T) {
	for kind, want := range map[string]bool{"ext4": false, "fusectl": false, "nfs4": true, "fuse.sshfs": true} {
		mounts := "22 1 8:1 / / rw - xfs /dev/sda1 rw\n36 22 0:40 / /mnt/nfs rw - " + kind + " source rw\n"
		require.Equal(t, want, hasServed([]byte(mounts)), kind)
	}
}

func TestTheChildHasTheDescriptorsOfItsParent(t *testing.T) {
	out, _ := exec.Command("sh", "-c", `echo key | "$0" supervised reads 3<&0`, os.Args[0]).Output()
	require.Equal(t, "working\nkey\n", string(out))
}
