package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/internal/testing/testkit"
)

func TestARunningWatchAnswersOverHTTP(t *testing.T) {
	dir := t.TempDir()
	master, standby, repo := filepath.Join(dir, "master.fs"), filepath.Join(dir, "standby.fs"),
		filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, grow(master, true, 5, 300, "", false))
	zodbrepl(t, "backup", "-f", master, "-r", repo)

	_, port, err := net.SplitHostPort(testkit.FreeAddress(t)) // no other process takes it when the watch has ended
	require.NoError(t, err)
	p := start(t, "watch", "--from", repo, "--data", standby, "--http", ":"+port)
	address := addressOf(t, p)
	host, _, err := net.SplitHostPort(address)
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1", host, "for this host alone when nothing else was said")
	get := func(path string) (code int, body string) {
		r, err := http.Get("http://" + address + path)
		if err != nil {
			return 0, err.Error()
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		return r.StatusCode, string(b)
	}
	until(t, "healthy", func() bool { code, body := get("/healthz"); return code == 200 && len(body) > 0 })
	code, body := get("/role?is=standby")
	require.Equal(t, 200, code)
	require.Equal(t, "standby\n", body)
	for _, path := range []string{"healthz", "role"} {
		_, body = get("/" + path + "?format=json")
		require.NoError(t, checkJSON(path, []byte(body)), body)
	}
	code, body = get("/metrics")
	require.Equal(t, 200, code)
	require.Contains(t, body, fmt.Sprintf("\nzodbrepl_healthy{storage=%q} 1\n", standby))
	until(t, "what the repository has", func() bool {
		code, body = get("/")
		return code == 200 && strings.Contains(body, "1 increment since")
	})
	require.Contains(t, body, "<h1>All is well</h1>")
	require.Contains(t, body, "Last transactions")
	last, err := datafs.LastTID(t.Context(), master)
	require.NoError(t, err)
	code, body = get("/transactions")
	require.Equal(t, 200, code)
	require.Contains(t, body, "--at before:"+last.String())
	code, _ = get("/other")
	require.Equal(t, 404, code)

	// A port in use is an error at the start, and nothing was done.
	other := filepath.Join(dir, "other.fs")
	q := start(t, "watch", "--from", repo, "--data", other, "--http", address)
	<-q.ended
	require.Equal(t, 1, q.ProcessState.ExitCode())
	require.Contains(t, q.stderr.String(), "address already in use\n  watch was not started\n  next: ")
	require.NoFileExists(t, other+".lock")

	// A promotion ends the watch, and the answers with it.
	zodbrepl(t, "promote", "--data", standby)
	<-p.ended
	require.Zero(t, p.ProcessState.ExitCode())
	code, _ = get("/healthz")
	require.Zero(t, code, "nothing listens any more")
}

func TestWrongHealthFlagsAreRefused(t *testing.T) {
	for _, c := range []struct {
		name, says string
		args       []string
	}{
		{"no port", "is not HOST:PORT", []string{"--http", "localhost"}},
		{"a port by name", "the port must be a number", []string{"--http", ":http"}},
		{"a port too high", "the port must be a number", []string{"--http", ":65536"}},
		{"a lag shorter than the interval", "unhealthy between two polls",
			[]string{"--http", ":0", "--interval", "10m"}},
		{"no lag at all", "--max-lag must be greater than 0", []string{"--max-lag", "0"}},
		{"an age below nothing", "--max-quiet must not be negative", []string{"--max-quiet", "-1s"}},
		{"a watch that ends", "--http and --once exclude each other", []string{"--http", ":0", "--once"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, stdout, stderr := runHere(t, append([]string{"watch", "--from=missing", "--data=missing.fs"},
				c.args...)...)
			require.Equal(t, 2, code, fmt.Sprint(stdout, stderr))
			require.Contains(t, stderr, c.says)
		})
	}
}

// Connections that ask nothing take neither the answers nor the descriptors of the replication.
func TestIdleConnectionsStopNothing(t *testing.T) {
	dir := t.TempDir()
	master, standby, repo := filepath.Join(dir, "master.fs"), filepath.Join(dir, "standby.fs"),
		filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, grow(master, true, 5, 300, "", false))
	zodbrepl(t, "backup", "-f", master, "-r", repo)

	p := &process{Cmd: exec.Command("sh", "-c", `ulimit -n 100; exec zodbrepl "$@"`, "sh", "watch", "--from", repo,
		"--data", standby, "--http", ":0")}
	p.Stderr = &p.stderr
	require.NoError(t, p.Start())
	t.Cleanup(func() { _, _ = p.Process.Kill(), p.Wait() })
	address := addressOf(t, p)
	for range 300 {
		c, err := net.Dial("tcp", address)
		require.NoError(t, err)
		defer c.Close()
	}
	r, err := http.Get("http://" + address + "/role")
	require.NoError(t, err)
	r.Body.Close()
	descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.Process.Pid))
	require.NoError(t, err)
	require.Less(t, len(descriptors), 70)

	require.NoError(t, grow(master, false, 1, 300, "", false))
	zodbrepl(t, "backup", "-f", master, "-r", repo)
	until(t, "the new transaction", func() bool { return same(t, master, standby) })
	require.NotContains(t, p.stderr.String(), "too many open files")
}
