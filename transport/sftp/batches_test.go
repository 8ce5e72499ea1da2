package sftp_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/ssh"
)

// An account with a shell makes many blobs durable at once. With and without it, each has its own fsync.
func TestManyBlobsShareASyncfs(t *testing.T) {
	count, many := testkit.Size(100, 700), testkit.Size(600, 2000)
	from, blobs := smallBlobs(t, many)
	hurriedSync := hurried
	hurriedSync.Sync = 20 * time.Millisecond
	for _, c := range []struct {
		name     string
		shell    func(t *testing.T, command string, line io.ReadWriter)
		timing   ssh.Timing
		blobs    int
		min, max int64 // commands
	}{
		{"a second command does the other batches", sh, hurried, many, 1, 2},
		{"a few blobs ask for none", sh, hurried, 60, 0, 0},
		{"the account runs something else", func(*testing.T, string, io.ReadWriter) {}, hurried, count, 1, 1},
		{"the shell refuses the command", func(_ *testing.T, command string, line io.ReadWriter) {
			fmt.Fprintf(line, "rsh: %s: restricted\n", command)
		}, hurried, count, 1, 1},
		{"the command does not end", func(t *testing.T, _ string, _ io.ReadWriter) {
			<-t.Context().Done()
		}, hurriedSync, count, 1, 1},
		{"the account has no shell", nil, hurried, count, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var commands atomic.Int64
			o := sshtest.Options{Dir: filepath.Join(t.TempDir(), "it's here")}
			require.NoError(t, os.Mkdir(o.Dir, 0o755))
			asked := make(chan struct{})
			if c.shell != nil {
				o.Shell = func(command string, line io.ReadWriter) {
					if commands.Add(1) == 1 {
						close(asked)
					}
					c.shell(t, command, line)
				}
			}
			if c.min > 0 {
				o.Rule = piledUp(asked)
			}
			s, _ := sshtest.StartTrusted(t, o)
			target := open(t, s, ssh.Options{Timing: c.timing})
			require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs[:c.blobs]), from, nil))
			require.GreaterOrEqual(t, commands.Load(), c.min)
			require.LessOrEqual(t, commands.Load(), c.max)
			require.GreaterOrEqual(t, requests(s)["fsync"], c.blobs)
		})
	}
}

// piledUp defers the creation of blobs until a channel is closed. So enough of them for a syncfs are under way at
// once, however the goroutines are scheduled.
func piledUp(until <-chan struct{}) sshtest.Rule {
	return func(r sshtest.Request) sshtest.Verdict {
		select {
		case <-until:
		default:
			if r.Op == "open" && strings.HasSuffix(r.Path, ".tmp") {
				return sshtest.After(until)
			}
		}
		return sshtest.Pass
	}
}

// sh is the shell of an account.
func sh(t *testing.T, command string, line io.ReadWriter) {
	command = "echo Welcome!; " + strings.Replace(command, "sync -f", "test -d", 1)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	in, err := cmd.StdinPipe()
	if err == nil {
		go func() { io.Copy(in, line); in.Close() }()
		cmd.Stdout = line
		err = cmd.Run()
	}
	if err != nil {
		fmt.Fprintln(line, err)
	}
}
