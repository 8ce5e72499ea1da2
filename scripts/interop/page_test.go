//go:build interop

package interop

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
)

// onPage returns a message as a page in UTC shows it.
func onPage(message string) string {
	return fault.ReplaceTimes(message, func(t time.Time) string { return t.Format(time.DateTime + " MST") })
}

// The page has the role, each problem that check finds and its remedy, in every state of a site. It does not scroll to
// the side on a phone, needs no other server and no script, and is live with one. With PAGES=DIR, pictures are there.
func TestThePageInABrowser(t *testing.T) {
	b := newBrowser(t)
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
	for _, now = range all {
		b.look(srv.URL, now.name, 360, "light")
		b.look(srv.URL, now.name, 1280, "dark")
		site, text := now.sites.Databases[0], b.eval("document.body.textContent")
		require.Equal(t, now.role, b.eval("document.querySelector('.role').firstChild.data.trim()"))
		require.Equal(t, site.Level == triage.OK && now.name != "normal", // its copies were never verified
			b.eval("document.querySelector('h1').textContent") == "All is well")
		require.Equal(t, site.Level == triage.OK, b.eval("document.querySelectorAll('.who.OK, .copies:not(:has("+
			":is(.WARNING, .CRITICAL, .UNKNOWN))) .OK').length > 0"), "green marks in the state %q", now.name)
		require.Contains(t, text, onPage(site.Summary))
		for _, f := range site.Findings {
			require.Contains(t, text, onPage(f.Text))
			for alternative := range strings.SplitSeq(f.Next.String(), "\n") {
				require.Contains(t, text, onPage(alternative))
			}
		}
	}

	headline := "document.querySelector('h1').textContent"
	now = all[0]
	b.open(srv.URL)
	require.Equal(t, "No known problem, but a copy is unverified", b.eval(headline))
	require.Equal(t, true, b.eval(`[...document.querySelectorAll("dt")].find(e => e.innerText === "Standby").
		parentElement.getBoundingClientRect().bottom < innerHeight`), "the standby is on the first screen")
	now = all[2]
	require.Equal(t, "One thing to do now", b.eval("renew().then(() => "+headline+")"), "it is live")
	require.Equal(t, true, b.eval("document.getElementById('lost').hidden"))
	require.Contains(t, b.eval("document.title"), "One thing")

	b.call("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil)
	b.open(srv.URL)
	require.Equal(t, "One thing to do now", b.eval(headline))
	require.Equal(t, "30", b.eval("document.querySelector('noscript meta').content"), "it loads itself again")

	b.call("Emulation.setScriptExecutionDisabled", map[string]any{"value": false}, nil)
	now = all[0]
	b.open(srv.URL)
	icon := b.eval("document.querySelector('link').href")
	srv.Close()
	require.Equal(t, false, b.eval("renew().then(() => document.getElementById('lost').hidden)"), "it is old")
	require.NotContains(t, b.eval("document.title + '\\n' + document.body.innerText"), "No known problem")
	require.Regexp(t, `since \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC`, b.eval("lost.innerText"))
	require.Equal(t, []any{true, true}, b.eval(`{scrollTo(0, document.body.scrollHeight);
		[scrollY > 100, lost.contains(document.elementFromPoint(innerWidth / 2, 20))]}`), "the banner stays in view")
	require.NotEqual(t, icon, b.eval("document.querySelector('link').href"))
	require.Equal(t, false, b.eval("[...document.querySelectorAll('.mark')].some("+
		"m => m.checkVisibility({visibilityProperty: true}))"), "no mark is green")
}
