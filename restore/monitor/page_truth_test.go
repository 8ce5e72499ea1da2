package monitor_test

import (
	"errors"
	"html"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// visit returns the status code and the content of a page, without its style and its script.
func visit(h http.Handler, url string) (code int, main string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", url, nil))
	return w.Code, between(w.Body.String(), "<main>", "</main>")
}

func between(s, begin, end string) string {
	_, s, _ = strings.Cut(s, begin)
	s, _, _ = strings.Cut(s, end)
	return s
}

func pageOf(t *testing.T, s monitor.Site, now time.Time) string {
	b, err := monitor.Page("bms1", monitor.Sites{Level: s.Level, Databases: []monitor.Site{s}}, now)
	require.NoError(t, err)
	return between(string(b), "<main>", "</main>")
}

const green = `aria-label="OK"`

func TestALaterVisitShowsNewDataOrTheTimeOfTheOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		user, takes := "first", time.Second
		b := &monitor.Board{MaxAge: time.Minute, Pasts: map[string]*page.PastReader{"main": {
			Read: func() page.Past {
				p := page.Past{Recent: []page.Commit{{User: user}},
					Chains: []page.ChainSpan{{Increments: []page.Made{{At: time.Now()}}}}}
				time.Sleep(takes)
				return p
			}}}}
		again := func() string {
			b.Set(monitor.Site{Storage: "main", Read: time.Now(), Status: &monitor.Status{Data: "Data.fs"}})
			_, page := visit(b.Handler(), "/")
			return page
		}
		require.Contains(t, again(), "first")
		time.Sleep(48 * time.Hour)
		user = "second"
		read := time.Now()
		page := again()
		require.Contains(t, page, "second")
		require.NotContains(t, page, "caveat")

		time.Sleep(48 * time.Hour)
		user, takes = "third", time.Minute
		page = again()
		require.Contains(t, page, "second")
		require.Contains(t, page, "are those of\n"+read.Format(time.DateTime+" MST"))
		require.Contains(t, page, "in Data.fs, as of "+read.Format(time.DateTime+" MST"))
		require.Contains(t, page, "24 hours up to "+read.Format(time.DateTime+" MST"))
		require.NotContains(t, page, ">now<", "no picture reaches the present")
		time.Sleep(time.Minute)
	})
}

func TestNoMarkIsGreenBesideAProblem(t *testing.T) {
	now := time.Now()
	fine := func() *monitor.Status { return &monitor.Status{Copies: []monitor.Copy{{Where: "/mnt/a"}}} }
	checked := func(change func(*monitor.Status)) string {
		s := fine()
		change(s)
		return pageOf(t, monitor.Site{Status: s, Verdict: s.Check(monitor.Limits{}, now)}, now)
	}
	onBoard := func(age time.Duration, live *monitor.Live) string {
		b := &monitor.Board{MaxAge: time.Minute, Live: live}
		b.Set(monitor.Site{Read: now.Add(-age), Status: fine()})
		_, page := visit(b.Handler(), "/")
		return page
	}
	require.Equal(t, 3, strings.Count(checked(func(*monitor.Status) {}), green), "the host, the database, the copy")
	require.Equal(t, 3, strings.Count(onBoard(0, &monitor.Live{}), green))

	failing, undelivered := &monitor.Live{}, &monitor.Live{}
	failing.BackedUp(errors.New("disk full"))
	undelivered.Arrives("/mnt/a", errors.New("connection lost"))
	p := restoretest.Following(t)
	gone := p.Step(1).Boundary
	p.Step(1, restoretest.AsFull)
	require.NoError(t, os.Remove(p.DataFileOf(gone)))
	damaged := monitor.ReadPast(t.Context(), "", p.Shipped, retention.Options{}, now)
	h := &monitor.Health{}
	h.Began(node.State{})
	h.Polling()
	h.Listed(nil)
	h.Polled(node.State{}, nil)
	_, current := visit(h.Handler(), "/")
	require.Contains(t, current, green)
	h.Polled(node.State{}, fault.New(fault.Gap, "an entry is missing"))
	require.True(t, h.Report().Healthy, "for --max-lag")
	_, watching := visit(h.Handler(), "/")

	for shown, page := range map[string]string{
		"superseded: by bms2": checked(func(s *monitor.Status) {
			s.Condition = node.Condition{Name: node.ConditionSuperseded, Message: "by bms2"}
		}),
		"does not follow it: watch is not running": checked(func(s *monitor.Status) { s.Role = "standby" }),
		"It may have changed since":                onBoard(time.Hour, nil),
		"the backup fails: disk full":              onBoard(0, failing),
		`<li class="WARNING"><svg`:                 onBoard(0, undelivered),
		"gap: an entry is missing":                 watching,
		"zodbrepl verify -r " + p.Shipped.String(): pageOf(t, monitor.Site{Past: &damaged,
			Status: &monitor.Status{Copies: []monitor.Copy{{Where: p.Shipped.String()}}}}, now),
		"cannot read the history: denied": pageOf(t, monitor.Site{Status: fine(),
			Past: &page.Past{Problem: "denied"}}, now),
	} {
		require.Contains(t, page, shown)
		require.NotContains(t, page, green, shown)
		require.NotContains(t, page, "All is well", shown)
	}
	for shown, c := range map[string]monitor.Copy{"is missing 3 transactions": {Missing: 3},
		"no longer the master": {Problem: "no longer the master"}} {
		page := pageOf(t, monitor.Site{Status: &monitor.Status{Copies: []monitor.Copy{c}}}, now)
		require.Contains(t, page, shown)
		require.NotContains(t, between(page, `<ul class="copies">`, "</ul>"), green, shown)
	}
}

// lines returns what the timeline says in words, the newest first, without the times.
func lines(page string) (texts []string) {
	for _, m := range regexp.MustCompile(`</span><bdi>(.*?)</bdi>`).FindAllStringSubmatch(
		between(page, "<details>", "</details>"), -1) {
		text := html.UnescapeString(m[1])
		texts = append(texts, regexp.MustCompile(` up to .*|^\S+ was `).ReplaceAllString(text, ""))
	}
	return texts
}

func TestTheTimelineHasEachRangeAndEvent(t *testing.T) {
	p := restoretest.Following(t)
	_, err := repository.WriteName(t.Context(), p.Shipped, repository.NamedMoment{Name: "before upgrade",
		TID: p.G.LastTID(), Epoch: 1, Lineage: p.State().Lineage, Host: "bms1", Created: p.Now()})
	require.NoError(t, err)
	p.Grow(30)
	p.PackMaster()
	require.NoError(t, os.Remove(p.G.Path()+".old"))
	p.Step(1, restoretest.Replaced)
	show := func(data, role string) []string {
		now := p.Forward(time.Hour)
		past := monitor.ReadPast(t.Context(), data, p.Shipped, retention.Options{}, now)
		require.Empty(t, past.Problem)
		return lines(pageOf(t, monitor.Site{Status: &monitor.Status{Role: role}, Past: &past}, now))
	}
	older := []string{"full backup after a pack", "recoverable", "gap: not recoverable",
		"--at 'name:before upgrade'", "recoverable"}
	require.Equal(t, older, show(p.G.Path(), "master"), "the database has not changed since")
	require.Contains(t, show(p.Data, "standby"), "no backup yet", "a standby cannot know that")
	p.Journal().Commit(2)
	p.Forward(time.Minute)
	p.Grow(1)
	require.Subset(t, show(p.G.Path(), "master"), []string{"no backup yet", "recoverable from the live journal"})
	p.FailOver(1).Continue(1)
	require.Contains(t, show(p.Data, "promoted"), "promoted to epoch 2")
}

func TestThePageDescribesACopyAsStatusDoes(t *testing.T) {
	now := time.Now()
	for shown, c := range map[string]monitor.Copy{"is missing the newest full backup": {Since: now},
		"did not include the blobs": {BlobsOut: true}} {
		require.Contains(t, pageOf(t, monitor.Site{Status: &monitor.Status{Copies: []monitor.Copy{c}}}, now), shown)
	}
}

func TestThePageReadsOnlyTheEndsOfAnOldChainThatHasAllItsFiles(t *testing.T) {
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	p := restoretest.Following(t)
	p.Step(1, restoretest.AsFull)
	p.Step(1)
	middle := p.Step(1).Boundary
	p.Step(1)
	p.Forward(48 * time.Hour)
	p.Step(1, restoretest.AsFull)
	p.Step(1)
	both := func() (skimmed page.Past) {
		catalog.Recent = 1000
		whole := monitor.ReadPast(t.Context(), "", p.Repo, retention.Options{}, p.Clock)
		catalog.Recent = 1
		skimmed = monitor.ReadPast(t.Context(), "", p.Repo, retention.Options{}, p.Clock)
		words := func(past page.Past) string {
			page := pageOf(t, monitor.Site{Status: &monitor.Status{}, Past: &past}, p.Clock)
			return regexp.MustCompile(`<path class="delta"[^>]*>`).ReplaceAllString(page, "")
		}
		require.Equal(t, words(whole), words(skimmed))
		return skimmed
	}
	require.Len(t, both().Chains[1].Increments, 2)
	require.NoError(t, os.Remove(p.Repo.Path(p.EntryOf(middle).Data.File)))
	require.Contains(t, both().Problem, "missing")
}
