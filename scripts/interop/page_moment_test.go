//go:build interop

package interop

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/restoretest"
)

// editedSite is a promoted master with a month of history: a pack that has left a gap, names, and a journal.
type editedSite struct {
	*restoretest.Failover
	deletion filestorage.TID
	before   []byte // Data.fs before it
}

func commitAs(t *testing.T, g *fixtures.Grower, user, description string) filestorage.TID {
	t.Helper()
	record := fixtures.Record{OID: 5000, Data: []byte("cpersistent.mapping\nPersistentMapping\n.}.")}
	tid, err := g.Commit(user, description, record)
	require.NoError(t, err)
	return tid
}

func newEditedSite(t *testing.T) (s editedSite) {
	const day = 24 * time.Hour
	p, now := restoretest.NewPair(t), time.Now()
	ago := func(d time.Duration) { p.SetClock(now.Add(-d)) }
	name := func(name string, tid filestorage.TID, epoch int) {
		_, err := repository.WriteName(t.Context(), p.Shipped, repository.NamedMoment{Name: name, TID: tid,
			Epoch: epoch, Lineage: p.State().Lineage, Host: "bms1", Created: p.Now()})
		require.NoError(t, err)
	}
	for _, age := range []time.Duration{30, 20, 12} {
		ago(age * day)
		p.Step(3)
	}
	ago(4 * day)
	p.Grow(30)
	p.PackMaster()
	require.NoError(t, os.Remove(p.G.Path()+".old"))
	ago(3 * day)
	p.Step(2, restoretest.Replaced)
	_, err := p.Watch()
	require.NoError(t, err)
	name("before-upgrade", p.G.LastTID(), 1)
	ago(9 * time.Hour)
	s.Failover = p.FailOver(1)
	ago(2 * time.Hour)
	commitAs(t, s.Next, "Plone Zoë Müller", "/Plone/news/open-day/edit/__call__")
	name("Größere Änderung", s.Next.LastTID(), 2)
	commitAs(t, s.Next, "Plone editor", "/Plone/events/fc-delete/__call__")
	s.before = restoretest.Read(t, p.Data)
	ago(50 * time.Minute)
	s.deletion = commitAs(t, s.Next, "Plone editor", "/Plone/news/delete_confirmation")
	ago(15 * time.Minute)
	commitAs(t, s.Next, "Plone <b>"+strings.Repeat("long", 9),
		"/Plone/"+strings.Repeat("a-long-name-", 9)+"/it's/content_status_modify\nChanged status")
	p.MustBackupInto(p.Shipped)
	ago(time.Minute)
	commitAs(t, s.Next, " admin", "/Plone/front-page/PATCH_application_json_")
	_, _, ok := restoretest.WriteJournal(t, p.Shipped, p.Data, "", p.Shipped)
	require.True(t, ok)
	return s
}

// serving starts zodbrepl serve in Berlin, with the user "anna" and the password "pw", and returns its address.
func (s editedSite) serving(t *testing.T) string {
	hash, err := bcrypt.GenerateFromPassword([]byte("pw"), bcrypt.MinCost)
	require.NoError(t, err)
	users, config := filepath.Join(s.Dir, "users"), filepath.Join(s.Dir, "zodbrepl.yaml")
	require.NoError(t, os.WriteFile(users, fmt.Appendf(nil, "anna:%s\n", hash), 0o600))
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "storages:\n  main: {data: %s, repository: %s}\n",
		s.Data, s.Shipped), 0o600))
	cmd := exec.Command(binary, "serve", "--config", config, "--http", ":0", "--http-users", users, "--refresh", "1s",
		"--min-free", "1M")
	cmd.Env = append(os.Environ(), "TZ=Europe/Berlin")
	log, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	var said []string
	for lines := bufio.NewScanner(log); lines.Scan(); said = append(said, lines.Text()) {
		if m := regexp.MustCompile(`address=(\S+)`).FindStringSubmatch(lines.Text()); m != nil {
			return m[1]
		}
	}
	require.FailNow(t, "serve has ended", "%s", said)
	return ""
}

// An operator finds a deletion on the page of the real server, copies a command, and runs it.
func TestThePageHelpsToFindTheMoment(t *testing.T) {
	b := newBrowser(t)
	s := newEditedSite(t)
	address := s.serving(t)
	url := "http://anna:pw@" + address + "/"
	text := func() string { return b.eval("document.body.innerText").(string) }
	until(t, "the status", func() bool {
		b.open(url)
		return strings.Contains(text(), "epoch 2") && strings.Contains(text(), "Recovery points")
	})
	for _, width := range []int{400, 840, 1280} {
		b.look(url+"transactions?from=1+day+ago", "search", width, "light")
		b.look(url, "timeline", width, "light")
	}
	b.look(url, "timeline", 1280, "dark")
	require.Equal(t, []any{"stored", "journal", "gap", "name", "promotion", "pack"}, b.eval(
		`[...new Set([".band rect:not(.sheet)", ".lane path"].flatMap(s => [...document.querySelectorAll(s)]).
		map(e => e.className.baseVal))]`))

	// A refresh shows a new transaction, and keeps what is typed, focused, opened and selected.
	b.enter("user", "editor")
	b.enter("path", "/Plone/news")
	b.eval("window.field = document.activeElement")
	s.SetClock(time.Now())
	commitAs(t, s.Next, "Plone newcomer", "/Plone/news/edit")
	require.Equal(t, true, b.eval("renew().then(() => document.activeElement === field)"))
	b.eval("getSelection().selectAllChildren(document.querySelectorAll('.tid')[2])")
	until(t, "the new transaction", func() bool { b.eval("renew()"); return strings.Contains(text(), "newcomer") })
	require.Equal(t, []any{"/Plone/news", true, s.deletion.String()}, b.eval(`[field.isConnected && field.value,
		document.querySelector("details").open, getSelection().toString().trim()]`))
	require.Equal(t, true, b.eval(`fetch(location.origin).then(r => r.text()).then(html => {
		const main = () => new DOMParser().parseFromString(html, "text/html").querySelector("main");
		document.querySelector("details").open = false;
		patch(document.querySelector("main"), main());
		return document.querySelector("main").isEqualNode(main())})`), "a patched page equals a loaded one")

	before := contents(t, s.Dir)
	b.load(func() { b.click("form button") })
	require.Equal(t, []any{s.deletion.String()},
		b.eval("[...document.querySelectorAll('.tid')].map(e => e.innerText)"))
	require.Contains(t, text(), s.deletion.Time().UTC().Format(time.DateTime)+" UTC")
	require.NotRegexp(t, `:\d\d CES?T`, text())
	b.eval("Object.defineProperty(navigator, 'clipboard', {})") // as without TLS
	b.click(".command:last-of-type button")
	require.Equal(t, "Copied", b.eval("document.querySelector('.command:last-of-type button').innerText"))
	b.click("input[name=from]")
	b.call("Input.dispatchKeyEvent", map[string]any{"type": "keyDown", "commands": []string{"paste"}}, nil)
	command := b.eval("document.activeElement.value").(string)
	require.Equal(t, before, contents(t, s.Dir))

	// The back button does not show the earlier visit as the present.
	commitAs(t, s.Next, "Plone latecomer", "/Plone/news/edit")
	until(t, "the server to read again", func() bool { // the slower its last reading, the later
		r, err := http.Get(url)
		require.NoError(t, err)
		defer r.Body.Close()
		html, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		return strings.Contains(string(html), "latecomer")
	})
	b.tryEval("history.back()") // the page may be gone before the answer
	until(t, "the status page", func() bool { return b.tryEval("document.querySelector('.notes') !== null") == true })
	require.Contains(t, b.eval("document.querySelector('.commits').innerText"), "latecomer")

	// A page that has slept is out of date until it is refreshed.
	require.Equal(t, []any{false, true}, b.eval(`{last = new Date(0);
		document.dispatchEvent(new Event("visibilitychange"));
		const was = lost.hidden; renew().then(() => [was, lost.hidden])}`))

	b.call("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil)
	b.open(url)
	b.load(func() { b.click(".scriptless a") })
	b.enter("user", "zoë")
	b.enter("from", "3 hours ago")
	b.load(func() { b.click("form button") })
	require.Contains(t, text(), "--path /Plone/news/open-day --at before:")
	require.Nil(t, b.eval("document.querySelector('meta[http-equiv]')"), "the result is not loaded again")

	for host, want := range map[string]int{address: http.StatusUnauthorized, "other": http.StatusMisdirectedRequest} {
		q, err := http.NewRequest("GET", "http://"+address+"/transactions", nil)
		require.NoError(t, err)
		q.Host = host
		r, err := http.DefaultClient.Do(q)
		require.NoError(t, err)
		r.Body.Close()
		require.Equal(t, want, r.StatusCode)
	}

	live, dir := restoretest.Read(t, s.Data), filepath.Dir(s.Data)
	pasted := exec.Command("sh", "-c", `zodbrepl() { "$0" "$@"; }; `+command, binary)
	pasted.Dir = dir
	out, err := pasted.CombinedOutput()
	require.NoError(t, err, "%s: %s", command, out)
	sameBytes(t, s.before, filepath.Join(dir, "before-"+s.deletion.String()+".fs"), "the recovery")
	sameBytes(t, live, s.Data, "the live Data.fs")
}
