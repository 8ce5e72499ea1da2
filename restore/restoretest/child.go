package restoretest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/standby"
)

// BeChild is the body of TestChild, which every package has whose tests start a Child: it does what the Child asks
// for. It skips the test in every other process.
func BeChild(t *testing.T) {
	doc := os.Getenv(childEnv)
	if doc == "" {
		t.Skip("run by other tests")
	}
	var c Child
	require.NoError(t, json.Unmarshal([]byte(doc), &c))
	if c.MaxFile > 0 {
		signal.Ignore(syscall.SIGXFSZ)
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: c.MaxFile, Max: c.MaxFile}))
	}
	n := 0
	ctx := crashpoint.With(context.Background(), func(point string) {
		if point == c.Kill {
			if n++; n == c.Nth {
				syscall.Kill(os.Getpid(), syscall.SIGKILL)
				select {}
			}
		}
	})
	var err error
	switch c.Do {
	case "lock":
		lock, err := filestorage.AcquireLock(c.Data)
		require.NoError(t, err)
		fmt.Println("locked")
		os.Stdin.Read(make([]byte, 1)) // until the test ends
		lock.Release()
		return
	case "watch":
		start := time.Now() // time stands still, so that a busy machine does not decide how many deltas a step takes
		_, err = standby.Watch(ctx, standby.WatchOptions{Source: backend.Dir(c.Source), Data: c.Data, Once: true,
			Blobs: standby.BlobOptions{Directory: c.Blobs}, Now: func() time.Time { return start }})
	case "drill":
		_, err = restore.Drill(ctx, restore.DrillOptions{Place: backend.Dir(c.Repository), Scratch: c.Data})
	case "repair":
		_, err = repair.Data(ctx, repair.DataOptions{Path: c.Data, Blobs: c.Blobs,
			Sources: []backend.Source{backend.Dir(c.Repository)}})
	case "repair repository":
		_, err = repair.Repository(ctx, repair.RepositoryOptions{Place: backend.Dir(c.Repository),
			Local: backend.Dir(c.Repository), From: backend.Dir(c.Source)})
	case "rejoin":
		_, err = rejoin.Run(ctx, rejoin.Options{Source: backend.Dir(c.Source), Data: c.Data, Blobs: c.Blobs})
	case "accept": // until it has taken over
		_, err = standby.Watch(ctx, standby.WatchOptions{Source: backend.Dir(c.Source), Data: c.Data,
			Interval: 5 * time.Millisecond, AcceptHandover: true})
	case "handover":
		o := HandoverOptions(c.Data, backend.Dir(c.Repository), backend.Dir(c.Source))
		_, err = handover.Run(ctx, o)
	case "promote":
		_, err = standby.Promote(ctx, standby.PromoteOptions{Source: backend.Dir(c.Source), Data: c.Data})
	}
	if err != nil {
		fmt.Println("error:", err)
		os.Exit(9)
	}
}

// HoldLock lets another process hold ZODB's lock of the standby until release is called or the test ends.
func (p *Pair) HoldLock(t *testing.T) (pid int, release func()) {
	t.Helper()
	cmd := Child{Do: "lock", Data: p.Data}.Command(t)
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines := bufio.NewScanner(out)
	for lines.Scan() && lines.Text() != "locked" {
	}
	end := sync.OnceFunc(func() { in.Close(); cmd.Wait() })
	t.Cleanup(end)
	return cmd.Process.Pid, end
}

// Child is a second process, which a test runs to kill it or to limit it. See BeChild.
//
// Such a test does not call t.Parallel: until its exec, a child holds the files that other tests have open for
// writing, and the product takes a Data.fs that is open for writing to be in use.
type Child struct {
	Do         string // "watch", "promote", "rejoin", "lock", "accept", "handover", "drill", "repair [repository]"
	Data       string // for "drill" the scratch directory
	Source     string // a directory
	Repository string // a master's, for "handover", "drill" and a repair
	Kill       string // the point of its crashpoint context at which it kills itself; "": none
	Nth        int    // the time that it reaches that point, from 1
	Blobs      string // the blob directory, for "watch"; "": that of the state
	MaxFile    uint64 // the size of file beyond which a write fails; 0: none
}

// childEnv is the environment variable that has a Child as JSON.
const childEnv = "ZODBREPL_RESTORE_CHILD"

// Command returns the command that runs the child: this test binary, with TestChild only.
func (c Child) Command(t require.TestingT) *exec.Cmd {
	doc, err := json.Marshal(c)
	require.NoError(t, err)
	cmd := exec.Command(os.Args[0], "-test.run=^TestChild$", "-test.v")
	cmd.Env = append(os.Environ(), childEnv+"="+string(doc))
	return cmd
}

// Killed runs the child, and requires that it kills itself.
func (c Child) Killed(t require.TestingT) {
	out, err := c.Command(t).CombinedOutput()
	var exit *exec.ExitError
	require.ErrorAs(t, err, &exit, "%s", out)
	status, ok := exit.Sys().(syscall.WaitStatus)
	require.True(t, ok && status.Signaled() && status.Signal() == syscall.SIGKILL, "%s: %s", exit, out)
}

// Kill runs a Child with the standby, and requires that it kills itself when it reaches the point for the nth time.
func (p *Pair) Kill(do, point string, nth int) {
	Child{Do: do, Data: p.Data, Source: string(p.Shipped), Kill: point, Nth: nth}.Killed(p.T)
}
