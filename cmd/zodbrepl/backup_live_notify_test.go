package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALiveBackupAnswersAndNotifies(t *testing.T) {
	hook, check, dir := newReceiver(t), newReceiver(t), t.TempDir()
	data, repo, target := filepath.Join(dir, "Data.fs"), filepath.Join(dir, "repo"), filepath.Join(dir, "target")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, os.Mkdir(target, 0o755))
	blobs := filepath.Join(dir, "blobs")
	require.NoError(t, os.Mkdir(blobs, 0o700))
	require.NoError(t, grow(data, true, 5, 300, "", false))
	m := newManager(t)
	p := startWith(t, append(os.Environ(), "ZODBREPL_REFRESH=50ms", "NOTIFY_SOCKET="+m.path, "WATCHDOG_USEC=2000000"),
		"backup", "--live", "-f", data, "-r", repo, "--blobs", blobs,
		"--target", target, "--http", ":0", "--max-lag", "200ms", "--webhook", hook.URL, "--ping", check.URL)
	url := "http://" + addressOf(t, p)
	healthy := func(want int, part string) func() bool {
		return func() bool {
			code, body := httpGet(t, url+"/healthz")
			return code == want && strings.Contains(body, part)
		}
	}
	gets := func(r *receiver, part string) func() bool {
		return func() bool {
			got, bodies := r.take()
			return strings.Contains(strings.Join(append(got, bodies...), "\n"), part)
		}
	}
	until(t, "healthy", healthy(http.StatusOK, "OK - master"))
	until(t, "a ping", gets(check, "POST /"))
	_, body := httpGet(t, url+"/role")
	require.Equal(t, "master\n", body)
	_, body = httpGet(t, url+"/status")
	require.NoError(t, checkJSON("serve", []byte(body)), body)
	has := func(metric string) func() bool {
		line := metric + `{storage="` + data + `",copy="` + target + `"} `
		return func() bool { _, body := httpGet(t, url+"/metrics"); return strings.Contains(body, line+"1\n") }
	}
	until(t, "the target gets commits", has("zodbrepl_copy_live"))
	require.NoError(t, grow(data, false, 1, 300, "", false))
	until(t, "the delivery", has("zodbrepl_copy_delivery_seconds_count"))

	require.NoError(t, os.Rename(target, target+".away"))
	require.NoError(t, grow(data, false, 1, 300, "", false))
	until(t, "not healthy", healthy(http.StatusServiceUnavailable,
		"commits are not copied to "+target+" immediately: "))
	until(t, "a failure", gets(hook, `"event":"failure"`))
	require.NoError(t, os.Rename(target+".away", target))
	until(t, "a recovery", gets(hook, `"event":"recovery"`))
	until(t, "healthy again", healthy(http.StatusOK, "OK - master"))
	until(t, "signs of life", func() bool { n, _ := m.count("WATCHDOG=1"); return n > 1 })
	code := p.stop(t, syscall.SIGTERM)
	require.Zero(t, code, p.stderr.String())
}
