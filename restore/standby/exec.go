package standby

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

const (
	// opens is the time that a server has to open Data.fs after the command that starts it has ended.
	opens = 30 * time.Second
	// settles is the time for which it then has to keep it open: ZEO opens Data.fs before it finds its port in use.
	settles = 2 * time.Second
)

// startZEO runs the command that the operator gave for it, with ZODBREPL_DATA in its environment, and checks that a
// server has Data.fs open afterwards and stays.
func startZEO(ctx context.Context, data, command string) error {
	if command == "" {
		return nil
	}
	before := lockedAt(data)
	if _, held, _ := filestorage.LockHolder(data); held { // a server runs, which the command accepts
		before = time.Time{}
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Env = append(os.Environ(), "ZODBREPL_DATA="+data, "ZODBREPL_DATA_FILE=") // zodbrepl refuses both
	cmd.Env = append(cmd.Env, nodename.Variables(ctx)...)
	if takesOutput(os.Stderr) { // a full or closed pipe would stop the command
		cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr // stdout has the result
	}
	err := cmd.Run()
	if err != nil {
		err = fmt.Errorf("the command of --exec failed: %w", err) // its text may contain a secret
	} else {
		err = serves(ctx, data, before, opens, settles)
	}
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	if pid, held, _ := filestorage.LockHolder(data); held && !endsWithUs(pid) {
		return fault.New(nil, "%s is promoted, and process %d serves it", data, pid).Because(err).
			Keeping("the promotion stands").
			Remedy("check why the command failed, and whether clients reach the server")
	}
	return fault.New(nil, "%s is promoted, but no ZEO server runs", data).Because(err).
		Keeping("the promotion stands").
		Remedy("start the ZEO server by hand, and correct the command of --exec\n" +
			"if the ZEO server has other databases as well, promote them first: it starts after the last one")
}

// takesOutput reports whether a write to a file would neither wait nor fail. A slow reader has a second to catch up.
func takesOutput(f *os.File) bool {
	polled := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	for {
		if _, err := unix.Poll(polled, int(time.Second.Milliseconds())); err != unix.EINTR {
			return polled[0].Revents == unix.POLLOUT
		}
	}
}

// lockedAt returns when the lock of the Data.fs was taken last: who takes it writes its pid into the file.
func lockedAt(data string) time.Time {
	fi, err := os.Stat(data + ".lock")
	if err != nil {
		return time.Time{}
	}
	return fi.ModTime()
}

// serves waits until a process has the Data.fs open for writing, and returns an error if none does, or does not keep
// it. It tries the lock only when another process has taken it since before: in the moment of the trial, a server
// could not open Data.fs.
func serves(ctx context.Context, data string, before time.Time, opens, settles time.Duration) error {
	taken := func() bool { return !lockedAt(data).Equal(before) }
	if err := clock.Poll(ctx, opens, min(opens, promotionPoll), taken); err != nil {
		return err
	}
	if err := clock.Sleep(ctx, settles); err != nil {
		return err
	}
	pid, held, err := filestorage.LockHolder(data)
	switch {
	case err != nil:
		return err
	case !held && lockedAt(data).Equal(before):
		return fmt.Errorf("no process has opened Data.fs within %s", opens)
	case !held:
		return errors.New("a process opened Data.fs and then exited")
	case endsWithUs(pid):
		return fmt.Errorf("process %d belongs to the systemd service of this command, and ends with it: start the "+
			"server as a service of its own (systemctl start)", pid)
	}
	return nil
}

// endsWithUs reports whether this process is the main process of a systemd service, and the other one belongs to the
// same service. systemd kills what is left of a service when its main process ends.
func endsWithUs(pid int) bool {
	if os.Getenv("SYSTEMD_EXEC_PID") != strconv.Itoa(os.Getpid()) {
		return false
	}
	ours, err := os.ReadFile("/proc/self/cgroup")
	theirs, terr := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return err == nil && terr == nil && bytes.Equal(ours, theirs)
}
