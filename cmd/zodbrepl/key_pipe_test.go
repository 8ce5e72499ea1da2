package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/restore/restoretest"
)

// pipe makes PIPE what <(cat file) is in a shell.
func (s *offsite) pipe(file string) {
	var fds [2]int
	require.NoError(s.t, unix.Pipe(fds[:]))
	_, err := unix.Write(fds[1], s.read(file))
	require.NoError(s.t, errors.Join(err, unix.Close(fds[1])))
	s.t.Cleanup(func() { unix.Close(fds[0]) })
	s.words["PIPE"] = fmt.Sprint("/dev/fd/", fds[0])
}

func TestPipedKeyServesAWholeCommand(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	for _, line := range []string{"backup A -r repo --target TARGET --target b/repo --key PIPE",
		"recover -r TARGET --at latest -o out/Data.fs --blobs out/blobs --key PIPE",
		"verify -r file://TARGET?key=PIPE", "diff file://TARGET?key=PIPE a/Data.fs",
		"diff TARGET a/Data.fs --key PIPE",
		"check A -r repo --target TARGET --target b/repo --key PIPE", "keygen --recovery-key PIPE -o derived",
		"watch --once B --from TARGET --key PIPE", "promote B --key PIPE"} {
		s.pipe("keys/recovery.key")
		require.NotContains(t, s.run(0, line), "cannot use the key", line)
	}
	require.True(t, same(t, s.data, "out/Data.fs"))

	require.NoError(t, unix.Mkfifo("fifo", 0o600))
	key, written := s.read("keys/recovery.key"), make(chan error, 1)
	go func() { written <- os.WriteFile("fifo", key, 0) }()
	s.requireRecovered("-r TARGET --key fifo")
	require.NoError(t, <-written)

	s.pipe(os.DevNull)
	require.Contains(t, s.run(2, "list -r TARGET --key PIPE"), "the pipe is empty")
	s.pipe("keys/writer.key")
	s.writeZEOConf()
	require.Contains(t, s.run(2, "init zeo.conf -r repo --target TARGET --key PIPE -o z.yaml"), "needs a key file")
	s.pipe("keys/recovery.key")
	s.damage(`\.fsz$`, flipLast)
	require.Contains(t, s.run(4, "verify -r TARGET --key PIPE"), s.expand("for PIPE, give the key again"))
}

func TestPipedKeyOfAnEarlierCommandIsNotAwaited(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.backup()
	withKeyAsInput := func(args ...string) (string, error) {
		cmd := exec.Command("zodbrepl", args...)
		cmd.Stdin = bytes.NewReader(s.read("keys/recovery.key"))
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	out, err := withKeyAsInput("watch", "--once", "-f", "b/Data.fs", "--blobs", "b/blobs", "--from", s.dir,
		"--key", "/dev/stdin")
	require.NoError(t, err, out)
	out, err = withKeyAsInput("promote", "-f", "b/Data.fs")
	require.Error(t, err, out)
	require.Contains(t, out, "give the key again with --key")
}

func TestPipedKeyReachesThePromotionAsTheOwner(t *testing.T) {
	const caps = "-dac_override,-dac_read_search"
	a := newAccounts(t, 0o022)
	if exec.Command("setpriv", "--bounding-set="+caps, "true").Run() != nil {
		t.Skip("setpriv cannot drop capabilities")
	}
	master, target, data, keys := a.path("one/Data.fs"), a.path("one/repo"), a.path("two/Data.fs"), t.TempDir()
	backup := []string{"backup", "-f", master, "-r", t.TempDir(), "--target", target, "--key", keys + "/writer.key"}
	success(t, "keygen", "-o", keys)
	success(t, backup...)
	success(t, "watch", "--once", "--from", target, "-f", data, "--key", keys+"/recovery.key")
	a.grow("one", false)
	success(t, backup...)
	require.NoError(t, os.Chmod(target, 0o700))
	require.NoError(t, exec.Command("chmod", "-R", "a+rwX", a.path("two")).Run())

	cmd := exec.Command("setpriv", "--bounding-set="+caps, "--inh-caps="+caps, a.binary, "promote", "-f", data,
		"--key", "/dev/stdin", "-v")
	cmd.Stdin = bytes.NewReader(restoretest.Read(t, keys+"/recovery.key"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "continuing as the owner")
	restoretest.RequireExpired(t, restoretest.Read(t, master), restoretest.Read(t, data))
}
