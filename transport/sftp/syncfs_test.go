package sftp_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// Where zodbrepl makes the syncfs, blobs need no fsync of their own. After one that fails they are sent again, and get
// theirs.
func TestASyncfsOfZodbreplProvesBlobsDurable(t *testing.T) {
	const first = 80                // blobs that start the command: after them, the target knows that it is zodbrepl
	count := testkit.Size(300, 900) // more than their directories
	from, blobs := smallBlobs(t, first+count)
	for _, c := range []struct {
		name  string
		good  int64 // calls of PutBlobs during which it succeeds
		fsync func(requests int) bool
	}{
		{"it succeeds", 2, func(n int) bool { return n < count }},
		{"it fails later", 1, func(n int) bool { return n >= count }},
		{"it fails", 0, func(n int) bool { return n >= count }},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDisk()
			opened := make(chan struct{})
			var calls atomic.Int64
			s, _ := sshtest.StartTrusted(t, sshtest.Options{Shell: func(command string, line io.ReadWriter) {
				if !strings.Contains(command, "zodbrepl syncfs") {
					sh(t, command, line)
					return
				}
				fmt.Fprintln(line, "opened")
				close(opened)
				for lines := bufio.NewScanner(line); lines.Scan() && calls.Load() < c.good; {
					d.sync()
					fmt.Fprintln(line, "synced")
				}
				fmt.Fprintln(line, "started") // the shell continues with sync -f
			}})
			s.SetRule(d.durablyNamed(t, blobs, piledUp(opened)))
			target := open(t, s, ssh.Options{Timing: hurried})
			require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs[:first]), from, nil))
			calls.Add(1)
			s.Reset()
			require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs[first:]), from, nil))
			arrived(t, s, blobs)
			require.True(t, c.fsync(requests(s)["fsync"]), requests(s))
		})
	}
}

// A host that answers too late is not waited for again, and no blob is sent twice for it.
func TestAZodbreplThatBeginsTooLateIsNotUsed(t *testing.T) {
	count := testkit.Size(200, 1400)
	from, blobs := smallBlobs(t, count)
	asked, late, heard := make(chan struct{}), make(chan struct{}), make(chan struct{})
	s, _ := sshtest.StartTrusted(t, sshtest.Options{Shell: func(command string, line io.ReadWriter) {
		if !strings.Contains(command, "zodbrepl syncfs") {
			sh(t, command, line)
			return
		}
		close(asked)
		<-late
		fmt.Fprintln(line, "opened")
		_, _ = line.Read(make([]byte, 1)) // it is asked for the first syncfs
		close(heard)
		<-t.Context().Done()
	}})
	s.SetRule(piledUp(asked))
	timing := hurried
	timing.Sync = 20 * time.Millisecond
	target := open(t, s, ssh.Options{Timing: timing})
	require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs[:count/2]), from, nil))
	close(late)
	<-heard
	require.NoError(t, target.PutBlobs(t.Context(), blob.Each(blobs[count/2:]), from, nil))
	arrived(t, s, blobs)
	require.Less(t, requests(s)["write"], count+count/10)
}

// The command on the other host answers each line, and ends with its input.
func TestServeSyncfs(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	require.NoError(t, err)
	defer dir.Close()
	var out strings.Builder
	err = sftp.ServeSyncfs(dir.Name(), strings.NewReader("\n\n"), &out)
	if kernel.SyncsAll(dir) {
		require.NoError(t, err)
		require.Equal(t, "opened\nsynced\nsynced\n", out.String())
	} else {
		require.ErrorContains(t, err, "does not report all errors")
	}
	out.Reset()
	require.Error(t, sftp.ServeSyncfs("/nowhere", strings.NewReader("\n"), &out))
	require.Empty(t, out.String())
}
