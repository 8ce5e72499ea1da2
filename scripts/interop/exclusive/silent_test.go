//go:build interop

package exclusive

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/userspace"
)

// A file system whose server answers no request: not even SIGKILL ends a process that waits for it. The commands end
// all the same, name it, and leave no lock; the other targets get everything.
func TestAFileSystemThatFallsSilentHoldsNobodyBack(t *testing.T) {
	testkit.Long(t, "it waits for real timeouts, and measures them")
	binary := filepath.Join(t.TempDir(), "zodbrepl")
	run(t, "go", "build", "-o", binary, "../../../cmd/zodbrepl")
	served, server := serve(t, userspace.NoHardLinks)
	silent, other, repo := served.at, t.TempDir(), t.TempDir()
	data := filepath.Join(t.TempDir(), "Data.fs")
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	grow := func() {
		_, err := g.CommitRandom(rand.New(rand.NewPCG(1, uint64(g.Size()))), 3, 1000)
		require.NoError(t, err)
		run(t, binary, "backup", "-f", data, "-r", repo)
	}
	grow()
	run(t, binary, "ship", "-r", repo, "--target", silent, "--target", other)
	standby := filepath.Join(t.TempDir(), "Data.fs")
	run(t, binary, "watch", "--once", "--data", standby, "--from", silent)
	grow()
	hot, marked := filepath.Join(t.TempDir(), "Data.fs"), filepath.Join(served.behind, "blobs", ".zodbrepl")
	follows := exec.Command(binary, "watch", "--data", hot, "--from", repo, "--blobs", filepath.Join(silent, "blobs"),
		"--interval", "50ms")
	require.NoError(t, follows.Start())
	t.Cleanup(func() { _ = follows.Process.Kill() })
	ready := func() bool { // until the state has the id, watch may be in an fsync there, which has a longer timeout
		id, _ := os.ReadFile(marked)
		state, _ := os.ReadFile(hot + ".zodbrepl")
		return len(id) > 0 && bytes.Contains(state, bytes.TrimSpace(id))
	}
	require.Eventually(t, ready, time.Minute, 20*time.Millisecond)
	replayed := func() bool {
		fi, err := os.Stat(hot)
		return err == nil && fi.Size() == g.Size()
	}
	address := testkit.FreeAddress(t)
	serves := exec.Command(binary, "serve", "--data", data, "--repository", repo, "--target", silent,
		"--http", address, "--refresh", "1s")
	require.NoError(t, serves.Start())
	t.Cleanup(func() { _ = serves.Process.Kill() })
	require.NoError(t, server.Signal(syscall.SIGUSR1))
	speak := sync.OnceValue(func() error { return server.Signal(syscall.SIGUSR2) })
	t.Cleanup(func() { _ = speak() })
	grow()

	// The limit is 40 seconds without an answer.
	const limit = 90 * time.Second
	ends := func(code int, says string, args ...string) {
		begun := time.Now()
		out, _ := exec.Command(binary, args...).CombinedOutput()
		if took := time.Since(begun); took > limit {
			t.Errorf("%v: took %s", args, took)
		}
		require.Contains(t, string(out), says, "%v", args)
		require.Contains(t, string(out), silent, "%v", args)
		t.Logf("%v: %s\n%s", args[0], time.Since(begun).Round(time.Second), out)
	}
	ship := exec.Command(binary, "ship", "-r", repo, "--target", silent, "--target", other)
	out, err := os.CreateTemp(t.TempDir(), "")
	require.NoError(t, err)
	ship.Stderr = out
	require.NoError(t, ship.Start())
	entry := filepath.Join(other, "log", "00001-0000000002")
	require.Eventually(t, func() bool { _, err := os.Stat(entry); return err == nil }, limit, 50*time.Millisecond)
	ends(75, "which holds the lock", "ship", "-r", repo, "--target", silent)
	begun := time.Now()
	require.NoError(t, ship.Process.Signal(syscall.SIGTERM))
	require.Error(t, ship.Wait())
	require.Less(t, time.Since(begun), 30*time.Second) // less than it takes without the signal

	var wg sync.WaitGroup
	for _, args := range [][]string{
		{"ship", "-r", repo, "--target", silent},
		{"list", "-r", silent},
		{"verify", "-r", silent},
		{"recover", "-r", silent, "-o", filepath.Join(t.TempDir(), "Data.fs")},
		{"status", "--data", standby, "--from", silent},
		{"status", "--data", data, "--repository", repo, "--target", silent},
		{"check", "--data", data, "--repository", repo, "--target", silent},
		{"check", "--data", data, "--repository", silent},
		{"drill", "-r", silent},
		{"prune", "-r", silent, "--keep-last", "1"},
		{"backup", "-f", data, "-r", silent},
	} {
		wg.Go(func() { ends(1, "is unresponsive", args...) })
	}
	wg.Wait()

	// A standby that has its blobs there names it, and replays transactions without new ones.
	grow()
	require.Eventually(t, replayed, limit, 50*time.Millisecond)
	condition, _ := exec.Command(binary, "status", "--data", hot).CombinedOutput()
	require.Contains(t, string(condition), silent+"/blobs is unresponsive")

	// serve still answers. It does not ask there again and again: each time would leave a thread in the kernel.
	r, err := http.Get("http://" + address + "/status")
	require.NoError(t, err)
	defer r.Body.Close()
	status, err := io.ReadAll(r.Body)
	require.NoError(t, err)
	require.Contains(t, string(status), silent+` is unresponsive"`)
	require.NoError(t, speak())
	require.NoError(t, follows.Process.Signal(syscall.SIGTERM))
	require.NoError(t, follows.Wait())
	run(t, binary, "ship", "-r", repo, "--target", silent)
	require.FileExists(t, filepath.Join(silent, "log", "00001-0000000002"))
}

// A watch that waits for such a file system cannot end, but SIGTERM makes it free Data.fs, however long it has run and
// whichever of its threads waits.
func TestAWatchOfASilentFileSystemFreesItsData(t *testing.T) {
	testkit.Long(t, "it waits for real timeouts, and measures them")
	binary := filepath.Join(t.TempDir(), "zodbrepl")
	run(t, "go", "build", "-o", binary, "../../../cmd/zodbrepl")
	served, server := serve(t, userspace.Usual)
	data := filepath.Join(t.TempDir(), "Data.fs")
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 1)), 3, 1000)
	require.NoError(t, err)
	run(t, binary, "backup", "-f", data, "-r", served.at)

	held := func(standby string) bool {
		f, err := os.OpenFile(standby+".lock", os.O_RDWR|os.O_CREATE, 0o644)
		require.NoError(t, err)
		defer f.Close()
		return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil
	}
	var standbys []string
	var watches []*exec.Cmd
	follow := func() {
		for range 6 {
			standby := filepath.Join(t.TempDir(), "Data.fs")
			watch := exec.Command(binary, "watch", "--data", standby, "--from", served.at, "--interval", "50ms")
			require.NoError(t, watch.Start())
			t.Cleanup(func() { _ = watch.Process.Kill() })
			require.Eventually(t, func() bool { // its lock has the number of the process
				b, _ := os.ReadFile(standby + ".lock")
				return strings.TrimSpace(string(b)) == fmt.Sprint(watch.Process.Pid)
			}, time.Minute, 5*time.Millisecond)
			standbys, watches = append(standbys, standby), append(watches, watch)
		}
	}
	follow()
	require.NoError(t, server.Signal(syscall.SIGUSR1))
	speak := sync.OnceValue(func() error { return server.Signal(syscall.SIGUSR2) })
	t.Cleanup(func() { _ = speak() })
	follow()
	time.Sleep(200 * time.Millisecond) // all wait now
	for i, watch := range watches {
		require.NoError(t, watch.Process.Signal(syscall.SIGTERM))
		require.Eventually(t, func() bool { return !held(standbys[i]) }, 20*time.Second, 20*time.Millisecond,
			"watch %d", i)
	}
	require.NoError(t, speak())
	for _, watch := range watches {
		_ = watch.Wait()
	}
}
