//go:build interop

package interop

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testkit"
	"zodbrepl/restore/monitor"
)

// The page has the role, each problem that check finds and its remedy, in every state of a site. It does not scroll to
// the side on a phone, needs no other server and no script, and is live with one. With PAGES=DIR, pictures are there.
func TestThePageInABrowser(t *testing.T) {
	testkit.Long(t, "it needs a browser")
	out, err := exec.Command("../debian.sh", "chromium-headless-shell").CombinedOutput()
	require.NoError(t, err, "%s", out)
	all := states(t)
	now := all[0]
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", monitor.PagePolicy())
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		page, err := monitor.Page("bms1", now.sites, now.now)
		require.NoError(t, err)
		_, _ = w.Write(page)
	}))
	defer srv.Close()
	b := newBrowser(t)
	look := func(width int, scheme string) {
		b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 800,
			"deviceScaleFactor": 1, "mobile": width < 500}, nil)
		b.call("Emulation.setEmulatedMedia", map[string]any{"features": []any{map[string]any{
			"name": "prefers-color-scheme", "value": scheme}}}, nil)
		b.open(srv.URL)
		require.Equal(t, true, b.eval("document.documentElement.scrollWidth <= document.documentElement.clientWidth"),
			"it scrolls to the side")
		require.Equal(t, scheme == "dark", b.eval(
			"getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0] < 100"))
		require.Empty(t, b.took("Runtime.consoleAPICalled", "Runtime.exceptionThrown", "Log.entryAdded"))
		for _, request := range b.took("Network.requestWillBeSent") {
			url := request.(map[string]any)["request"].(map[string]any)["url"].(string)
			require.True(t, strings.HasPrefix(url, srv.URL) || strings.HasPrefix(url, "data:"), url)
		}
		if dir := os.Getenv("PAGES"); dir != "" { // to look at them
			var shot struct{ Data string }
			b.call("Page.captureScreenshot", map[string]any{"captureBeyondViewport": true}, &shot)
			png, err := base64.StdEncoding.DecodeString(shot.Data)
			require.NoError(t, err)
			name := fmt.Sprintf("%s-%d-%s.png", strings.ReplaceAll(now.name, " ", "-"), width, scheme)
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), png, 0o644))
		}
	}
	for _, now = range all {
		look(360, "light")
		look(1000, "dark")
		site, text := now.sites.Databases[0], b.eval("document.body.textContent")
		require.Equal(t, now.role, b.eval("document.querySelector('.role').firstChild.data.trim()"))
		require.Equal(t, site.Level == monitor.OK, b.eval("document.querySelector('h1').textContent") == "All is well")
		require.Contains(t, text, site.Summary)
		for _, f := range site.Findings {
			require.Contains(t, text, f.Text)
			for alternative := range strings.SplitSeq(f.Next, "\n") {
				require.Contains(t, text, alternative)
			}
		}
	}

	headline := "document.querySelector('h1').textContent"
	now = all[0]
	b.open(srv.URL)
	require.Equal(t, "All is well", b.eval(headline))
	now = all[2]
	require.Equal(t, "One thing to do now", b.eval("renew().then(() => "+headline+")"), "it is live")
	require.Equal(t, true, b.eval("document.getElementById('lost').hidden"))
	require.Contains(t, b.eval("document.title"), "One thing")

	b.call("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil)
	b.open(srv.URL)
	require.Equal(t, "One thing to do now", b.eval(headline))
	require.Equal(t, "30", b.eval("document.querySelector('noscript meta').content"), "it loads itself again")

	b.call("Emulation.setScriptExecutionDisabled", map[string]any{"value": false}, nil)
	b.open(srv.URL)
	srv.Close()
	require.Equal(t, false, b.eval("renew().then(() => document.getElementById('lost').hidden)"), "it is old")
}
