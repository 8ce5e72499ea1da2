package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/testing/testkit"
)

// secret is the part of a URL that nobody may read in a log.
const secret = "11111111-2222-3333-4444-555555555555"

// receiver is a server that gets notifications.
type receiver struct {
	*httptest.Server
	mu   sync.Mutex
	got  []string // METHOD PATH?QUERY
	body []string
}

func newReceiver(t *testing.T) *receiver {
	r := &receiver{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.got = append(r.got, req.Method+" "+req.URL.String())
		r.body = append(r.body, string(body))
	}))
	t.Cleanup(r.Close)
	return r
}

// take returns what has come since the last call.
func (r *receiver) take() (got, body []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	got, body, r.got, r.body = r.got, r.body, nil, nil
	return got, body
}

// notifications returns those of a webhook since the last call, by their events.
func (r *receiver) notifications(t *testing.T) map[string]notification {
	t.Helper()
	_, bodies := r.take()
	all := map[string]notification{}
	for _, body := range bodies {
		require.NoError(t, checkJSON("notify", []byte(body)))
		var n notification
		require.NoError(t, json.Unmarshal([]byte(body), &n))
		require.NotContains(t, all, n.Event)
		all[n.Event] = n
	}
	return all
}

func zodbreplHere(args ...string) (code int, stderr string) {
	var out, errs bytes.Buffer
	code = run(append([]string{"zodbrepl"}, args...), &out, &errs)
	return code, errs.String()
}

func TestADeadMansSwitchIsNotifiedAsHealthchecksWantsIt(t *testing.T) {
	r, data, repo := newReceiver(t), fixturetest.Copy(t, "blobs-lawn.fs"), t.TempDir()
	code, stderr := zodbreplHere("backup", "-f", data, "-r", repo, "--no-blobs", "--ping", r.URL+"/"+secret)
	require.Zero(t, code, stderr)
	got, body := r.take()
	require.Equal(t, []string{"POST /" + secret + "/start", "POST /" + secret}, got)
	require.Equal(t, []string{"", "backup of " + data + " is done\n"}, body)

	code, _ = zodbreplHere("backup", "-f", data, "-r", repo+"/none", "--ping", r.URL+"/key/main?create=1")
	require.Equal(t, 1, code)
	got, body = r.take()
	require.Equal(t, []string{"POST /key/main/start?create=1", "POST /key/main/1?create=1"}, got)
	require.Contains(t, body[1], "does not exist\n  nothing was created\n  next: ")

	// The run that is at work notifies of its end. A failure here would be a false alarm.
	lock, err := repository.Lock(t.Context(), backend.Dir(repo))
	require.NoError(t, err)
	defer lock.Close()
	code, _ = zodbreplHere("backup", "-f", data, "-r", repo, "--no-blobs", "--ping", r.URL+"/"+secret)
	require.Equal(t, 75, code)
	got, _ = r.take()
	require.NotContains(t, got, "POST /"+secret+"/75")
	require.NotContains(t, got, "POST /"+secret)
}

func TestAWebhookGetsATroubleOnceAndItsEndOnce(t *testing.T) {
	r, data, repo := newReceiver(t), fixturetest.Copy(t, "blobs-lawn.fs"), filepath.Join(t.TempDir(), "repo")
	seen := filepath.Join(t.TempDir(), "seen")
	backup := func(more ...string) {
		zodbreplHere(append([]string{"backup", "-f", data, "-r", repo, "--no-blobs", "--webhook", r.URL + "/" + secret,
			"--notify", `echo "$ZODBREPL_RESULT_SUMMARY" >>` + seen}, more...)...)
	}
	backup()
	failure := r.notifications(t)["failure"]
	require.Equal(t, 1, failure.ExitCode)
	require.Contains(t, failure.Problem, repo+" does not exist")
	require.Contains(t, failure.Next, "mkdir -p")
	require.Contains(t, failure.Text, failure.Summary+"\n")
	backup()
	require.Empty(t, r.notifications(t))

	require.NoError(t, os.Mkdir(repo, 0o755))
	backup()
	require.Contains(t, r.notifications(t)["recovery"].Text, "works again")
	backup()
	require.Empty(t, r.notifications(t))

	backup("--after", "exit 7")
	require.Contains(t, r.notifications(t)["warning"].Text, `a hook has failed`)
	backup("--after", "exit 7")
	require.Empty(t, r.notifications(t))

	host, err := os.Hostname()
	require.NoError(t, err)
	said, err := os.ReadFile(seen)
	require.NoError(t, err)
	name := "backup of " + data + " on " + host
	require.Equal(t, name+" has failed\n"+name+" works again\n"+name+" warns\n", string(said))
}

func TestANotificationThatFailsChangesNothing(t *testing.T) {
	data, repo, free := fixturetest.Copy(t, "blobs-lawn.fs"), t.TempDir(), make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch {
		case strings.HasPrefix(req.URL.Path, "/hangs"):
			<-free
		case strings.HasPrefix(req.URL.Path, "/redirects"):
			http.Redirect(w, req, "/elsewhere/"+secret, http.StatusFound)
		default:
			w.WriteHeader(500)
		}
	}))
	defer server.Close()
	defer close(free) // so a backup that ends has not waited for the answer
	refusing := "http://" + testkit.FreeAddress(t) + "/"
	for name, c := range map[string]struct{ url, says string }{
		"hangs":     {server.URL + "/hangs/", "timed out after 300ms"},
		"redirects": {server.URL + "/redirects/", "the server answers 302 Found"},
		"fails":     {server.URL + "/fails/", "the server answers 500 Internal Server Error"},
		"refuses":   {refusing, "connection refused"},
		"is no URL": {refusing + "%zz", ""},
	} {
		t.Run(name, func(t *testing.T) {
			limit := "1m"
			if name == "hangs" {
				limit = "300ms"
			}
			code, stderr := zodbreplHere("backup", "-f", data, "-r", repo, "--no-blobs", "--hook-timeout", limit,
				"--ping", c.url+secret, "--webhook", c.url+secret, "--after", "exit 7; "+c.url+secret)
			require.NotContains(t, stderr, secret)
			if c.says == "" {
				require.Equal(t, 2, code)
				return
			}
			require.Zero(t, code, stderr)
			require.Contains(t, stderr, c.says)
			require.Contains(t, stderr, `hook="webhook backup"`)
		})
	}
}

func TestANotificationThatWasNotSentIsSentByTheNextRun(t *testing.T) {
	r, data := newReceiver(t), fixturetest.Copy(t, "blobs-lawn.fs")
	backup := func(url string) {
		zodbreplHere("backup", "-f", data, "-r", data+"/none", "--webhook", url)
	}
	backup("http://" + testkit.FreeAddress(t))
	backup(r.URL)
	require.Contains(t, r.notifications(t), "failure")
	backup(r.URL)
	require.Empty(t, r.notifications(t))
}

func TestANewRoleOfWhichNobodyCouldBeNotifiedIsNewsForTheNextRun(t *testing.T) {
	r, dir := newReceiver(t), t.TempDir()
	data := fixturetest.Copy(t, "blobs-lawn.fs")
	do := func(url string, args ...string) {
		t.Helper()
		code, stderr := zodbreplHere(append(args, "--webhook", url)...)
		require.Zero(t, code, stderr)
	}
	do(r.URL, "backup", "-f", data, "-r", dir, "--no-blobs")
	do(r.URL, "watch", "--once", "--from", dir, "--data", dir+"/standby.fs")
	refusing := "http://" + testkit.FreeAddress(t)
	do(refusing, "promote", "--data", dir+"/standby.fs", "--no-blobs")
	backup := []string{"backup", "-f", dir + "/standby.fs", "-r", dir, "--no-blobs"}
	do(refusing, backup...)
	require.Empty(t, r.notifications(t))
	do(r.URL, backup...)
	role := r.notifications(t)["role"]
	require.Equal(t, "promote", role.Operation)
	require.Contains(t, role.Text, "has made this node the master")
	do(r.URL, backup...)
	require.Empty(t, r.notifications(t))
}

func TestANewRoleIsNotified(t *testing.T) {
	r, dir := newReceiver(t), t.TempDir()
	data, repo := fixturetest.Copy(t, "blobs-lawn.fs"), filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	t.Setenv("ZODBREPL_WEBHOOK", r.URL)
	for _, args := range [][]string{
		{"backup", "-f", data, "-r", repo, "--no-blobs"},
		{"watch", "--once", "--from", repo, "--data", dir + "/standby.fs"},
	} {
		code, stderr := zodbreplHere(args...)
		require.Zero(t, code, stderr)
		require.Empty(t, r.notifications(t))
	}
	for _, want := range []int{1, 0} { // the second promotion changes nothing
		code, stderr := zodbreplHere("promote", "--data", dir+"/standby.fs", "--no-blobs")
		require.Zero(t, code, stderr)
		all := r.notifications(t)
		require.Len(t, all, want)
		require.Contains(t, all["role"].Text+"master", "master")
	}
	code, stderr := zodbreplHere("rejoin", "--data", data, "--from", repo)
	require.Zero(t, code, stderr)
	require.Contains(t, r.notifications(t)["role"].Text, "has made this node a standby")
}

func TestDatabasesAreNotifiedOfByThemselves(t *testing.T) {
	r, dir := newReceiver(t), t.TempDir()
	config := fmt.Sprintf("webhook: %s\nstorages:\n", r.URL)
	for _, name := range []string{"a", "b"} {
		config += fmt.Sprintf("  %s: {data: %s, repository: %s/%s, no-blobs: true}\n", name,
			fixturetest.Copy(t, "blobs-lawn.fs"), dir, name)
	}
	path := filepath.Join(dir, "z.yaml")
	require.NoError(t, os.WriteFile(path, []byte(config), 0o600))
	both := func() {
		a := start(t, "backup", "--config", path, "--storage", "a")
		b := start(t, "backup", "--config", path, "--storage", "b")
		<-a.ended
		<-b.ended
	}
	both()
	_, bodies := r.take()
	require.Len(t, bodies, 2)
	require.NoError(t, os.Mkdir(dir+"/b", 0o755))
	both()
	require.Equal(t, "b", r.notifications(t)["recovery"].Storage)
	both()
	require.Empty(t, r.notifications(t))
}

func TestARunningWatchNotifiesOfItsTroubles(t *testing.T) {
	hook, check, dir := newReceiver(t), newReceiver(t), t.TempDir()
	data, repo := fixturetest.Copy(t, "blobs-lawn.fs"), filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	zodbrepl(t, "backup", "-f", data, "-r", repo, "--no-blobs")
	p := start(t, "watch", "--from", repo, "--data", dir+"/standby.fs", "--interval", "10ms", "--max-lag", "500ms",
		"--webhook", hook.URL, "--ping", check.URL+"/"+secret)
	gets := func(r *receiver, part string) func() bool {
		return func() bool {
			got, bodies := r.take()
			return strings.Contains(strings.Join(append(got, bodies...), "\n"), part)
		}
	}
	until(t, "the standby", func() bool { return same(t, data, dir+"/standby.fs") })
	until(t, "a ping", gets(check, "POST /"+secret))
	require.NoError(t, os.Rename(repo, repo+".away"))
	until(t, "a failure", gets(hook, "source-unreadable: "))
	require.NoError(t, os.Rename(repo+".away", repo))
	until(t, "a recovery", gets(hook, `"event":"recovery"`))
	require.NoError(t, p.Process.Kill())
}

func TestTheURLOfANotificationIsNotShown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "z.yaml")
	for config, want := range map[string]string{
		"webhook: https://chat.example.com/" + secret: "https://chat.example.com/***",
		"webhook: chat.example.com/" + secret:         "webhook: not a URL",
		"ping-backup: https://hc-ping.com/" + secret:  "ping-backup of b: ping-backup of a has the same URL",
	} {
		content := config + "\nstorages:\n  a: {repository: /r/a}\n  b: {repository: /r/b}\n"
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		var out bytes.Buffer
		for _, what := range []string{"show", "check"} {
			run([]string{"zodbrepl", "config", "--config", path, what}, &out, &out)
		}
		require.Contains(t, out.String(), want)
		require.NotContains(t, out.String(), secret)
	}
	code, stderr := zodbreplHere("verify", "-r", "/r", "--ping", "hc-ping.com/"+secret)
	require.Equal(t, 2, code)
	require.Contains(t, stderr, "verify: --ping: not a URL")
	require.NotContains(t, stderr, secret)
}

// notification has the name that the schema gives it.
type notification notify.Notification
