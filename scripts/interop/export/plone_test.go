//go:build interop

package export

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

// plone is a running instance, as its Manager uses it.
type plone struct {
	t    *testing.T
	url  string
	stop func()
}

func servePlone(t *testing.T, python, home string) *plone {
	cmd, log := command(t, python, "plone_serve.py", home), &bytes.Buffer{}
	cmd.Stderr = log
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	p := &plone{t: t, stop: sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})}
	t.Cleanup(func() {
		if p.stop(); t.Failed() {
			t.Log(log)
		}
	})
	port, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	p.url = "http://127.0.0.1:" + strings.TrimSpace(port)
	return p
}

func (p *plone) request(method, path string, form url.Values) (status int, body string) {
	p.t.Helper()
	r, err := http.NewRequestWithContext(p.t.Context(), method, p.url+path, strings.NewReader(form.Encode()))
	require.NoError(p.t, err)
	r.SetBasicAuth("admin", "secret")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := http.DefaultTransport.RoundTrip(r)
	require.NoError(p.t, err)
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	require.NoError(p.t, err)
	return response.StatusCode, string(b)
}

func (p *plone) get(path string) string {
	p.t.Helper()
	status, body := p.request(http.MethodGet, path, nil)
	require.Equal(p.t, http.StatusOK, status, "%s: %.2000s", path, body)
	return body
}

// post sends a form, which is a query string.
func (p *plone) post(path, query string) {
	p.t.Helper()
	form, err := url.ParseQuery(query)
	require.NoError(p.t, err)
	form.Set("_authenticator", p.get("/Plone/@@authenticator/token"))
	status, body := p.request(http.MethodPost, path, form)
	require.Less(p.t, status, 400, "%s: %.2000s", path, body)
}

var contentCore = regexp.MustCompile(`(?s)<h1.*?</h1>|<div id="content-core">.*?</div>`)

// news returns what a visitor gets of each item in the folder.
func (p *plone) news() map[string]string {
	all := map[string]string{}
	for year := range 4 {
		folder := fmt.Sprintf("/Plone/news/year-%d/", year)
		for page := range 9 {
			path := fmt.Sprint(folder, "page-", page)
			all[path] = strings.Join(contentCore.FindAllString(p.get(path), -1), "\n")
			require.Contains(p.t, html.UnescapeString(all[path]), fmt.Sprintf("Grüße, 世界 %d %d", year, page))
			all[path+" has the UID"] = p.get(path + "/@@uuid")
		}
		for _, file := range []string{"n.bin/@@download/file", "picture.png", "picture.png/@@images/image/thumb"} {
			all[folder+file] = p.get(folder + file)
		}
	}
	return all
}

// exportAsThePageSays searches the status page for the deletion, and runs the command that it shows.
func exportAsThePageSays(t *testing.T, repo, tid string) []byte {
	address, dir := testkit.FreeAddress(t), t.TempDir()
	serve := command(t, binary, "serve", "-r", repo, "--http", address)
	require.NoError(t, serve.Start())
	defer func() { _, _ = serve.Process.Kill(), serve.Wait() }()
	page := &plone{t: t, url: "http://" + address}
	require.Eventually(t, func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	}, time.Minute, 20*time.Millisecond)
	shown := regexp.MustCompile(`<code>zodbrepl (export [^<]*` + tid + `[^<]*)</code>`).
		FindStringSubmatch(page.get("/transactions?path=/Plone/news"))
	require.NotNil(t, shown)
	run(t, "sh", "-c", `cd "$1" && "$0" `+html.UnescapeString(shown[1])+" && mv *.zexp exported", binary, dir)
	content, err := os.ReadFile(filepath.Join(dir, "exported"))
	require.NoError(t, err)
	return content
}

// docs/export.md states what this test finds.
func TestADeletedFolderComesBackIntoPlone(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	python, home := interpreter(t, ".venvplone/bin/python"), t.TempDir()
	in := func(name string) string { return filepath.Join(home, name) }
	facts := func(args ...any) (f map[string]any) {
		require.NoError(t, json.Unmarshal(run(t, python, append([]any{"plone_site.py"}, args...)...), &f))
		return f
	}
	backup := func() { run(t, binary, "backup", "-f", in("Data.fs"), "--blobs", in("blobs"), "-r", in("repo")) }
	require.NoError(t, os.Mkdir(in("repo"), 0o700))
	require.NoError(t, os.Mkdir(in("import"), 0o700))
	built.CopyPloneSite(t, root, home)
	was := facts("facts", home)
	backup()

	site := servePlone(t, python, home)
	before := site.news()
	ofZope := site.get("/Plone/manage_exportObject?id=news&download:int=1")
	site.post("/Plone/news/delete_confirmation", "form.buttons.Delete=Delete")
	status, _ := site.request(http.MethodGet, "/Plone/news", nil)
	require.Equal(t, http.StatusNotFound, status)
	site.post("/Plone/later/@@edit", "form.widgets.IDublinCore.title=Edited+later&form.buttons.save=Save")
	require.Contains(t, site.get("/Plone/later"), "Edited later")
	backup()
	site.post("/Control_Panel/Database/main/manage_pack", "days:float=0")
	backup()
	require.Error(t, command(t, binary, "export", "-f", in("Data.fs"), "--path", "/Plone/news", "--dry-run").Run(),
		"the pack has removed it from Data.fs")

	got := export(t, "-r", in("repo"), "--path", "/Plone/news")
	testkit.RequireSame(t, []byte(ofZope), got.content)
	assert.Contains(t, got.Removal.User, "admin")
	assert.Contains(t, got.Removal.Description, "/Plone/news")
	testkit.RequireSame(t, got.content, export(t, "-r", in("repo"), "--removed-in", got.Removal.TID).content)

	testkit.RequireSame(t, got.content, exportAsThePageSays(t, in("repo"), got.Removal.TID))

	steps := string(run(t, binary, "export", "-r", in("repo"), "--path", "/Plone/news", "--scratch", home, "-o",
		in("import/news.zexp")))
	form := site.get(regexp.MustCompile(`open (/\S+)`).FindStringSubmatch(steps)[1])
	assert.Contains(t, form, `<option value="news.zexp">`)
	assert.Contains(t, form, regexp.MustCompile(`"(Retain.*)"`).FindStringSubmatch(steps)[1])
	site.post("/Plone/manage_importObject", "file=news.zexp&set_owner:int=0")
	assert.Equal(t, before, site.news())
	assert.Contains(t, site.get("/Plone/later"), "Edited later")
	site.stop()

	is := facts("facts", home)
	assert.Len(t, was["catalog"], 49)
	assert.NotEqual(t, was["modified"], is["modified"])
	delete(was, "modified")
	lost := map[string]string{}
	for name := range was {
		if !assert.ObjectsAreEqual(was[name], is[name]) {
			lost[name] = fmt.Sprint(was[name], " became ", is[name])
		}
	}
	assert.Equal(t, map[string]string{
		"relation from outside":   "[/Plone/news/year-0/page-0] became [<nil>]",
		"relation within":         "[/Plone/news/year-0/page-3] became [<nil>]",
		"versions":                "3 became 1",
		"comments in the catalog": "1 became 0",
	}, lost)
	assert.Equal(t, []any{[]any{"A comment"}, []any{"/Plone/outside"}, []any{"Editor"}},
		[]any{is["comments"], is["relation to outside"], is["local roles"]})
}
