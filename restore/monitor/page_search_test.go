package monitor_test

import (
	"context"
	"errors"
	"html"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
	"zodbrepl/restore/restoretest"
)

// searched returns a board whose database "main" has transactions with these descriptions, after a first one.
func searched(t *testing.T, user string, descriptions ...string) (*monitor.Board, *restoretest.Vault) {
	v := restoretest.NewVault(t)
	for _, d := range append([]string{"initial database creation"}, descriptions...) {
		v.Tick()
		_, err := v.G.Commit(user, d, fixtures.Record{Data: []byte("x")})
		require.NoError(t, err)
	}
	v.Backup(restoretest.Uncompressed)
	return boardOf(v), v
}

func boardOf(v *restoretest.Vault) *monitor.Board {
	return &monitor.Board{Searches: map[string]page.OpenRepository{
		"main": func(context.Context) (backend.Place, []string, error) { return v.Repo, []string{"-r", "/b"}, nil },
	}}
}

func commands(page string) (all []string) {
	for _, m := range regexp.MustCompile(`(?s)<code>(.*?)</code>`).FindAllStringSubmatch(page, -1) {
		all = append(all, html.UnescapeString(m[1]))
	}
	return all
}

func TestARowHasTheCommandsForTheStateBeforeIt(t *testing.T) {
	for description, first := range map[string]string{
		"/Plone/news/delete_confirmation": "export -r /b --path /Plone/news --at before:TID -o news-TID.zexp",
		"/Plone/fc-delete/__call__":       "ls -r /b --deleted --since before:TID --at TID",
		"/Plone/-grüße 1/edit/__call__": "export -r /b --path '/Plone/-grüße 1' --at before:TID " +
			"-o grüße_1-TID.zexp",
		"/Plone/a\x1bb/delete_confirmation":        "ls -r /b --deleted --since before:TID --at TID",
		"/Plone/a\xffb/edit":                       "",
		"/Plone/login":                             "",
		"/Control_Panel/Database/main/manage_pack": "",
		"a script": "",
	} {
		b, v := searched(t, "editor", description)
		code, page := visit(b.Handler(), "/transactions")
		require.Equal(t, 200, code)
		want := "zodbrepl recover -r /b --at before:TID -o before-TID.fs"
		if first != "" {
			want = "zodbrepl " + first + "\n" + want
		}
		tid := v.G.LastTID().String()
		require.Equal(t, strings.ReplaceAll(want, "TID", tid), strings.Join(commands(page), "\n"), description)
		require.Contains(t, page, "2024-03-01 10:02:00 UTC")
		require.Contains(t, page, "The repository does not have the state before it.", "the first transaction")
	}
}

func TestARowWithoutTheStateBeforeItPointsToOtherBackups(t *testing.T) {
	for description, want := range map[string]string{
		"/Plone/news/delete_confirmation":          "zodbrepl export -r /b --path /Plone/news -o news-TID.zexp",
		"/Plone/news/edit":                         "zodbrepl export -r /b --path /Plone/news -o news-TID.zexp",
		"/Plone/fc-delete/__call__":                "",
		"/Control_Panel/Database/main/manage_pack": "",
	} {
		v := restoretest.NewVault(t)
		v.Tick()
		_, err := v.G.Commit("editor", description, fixtures.Record{Data: []byte("x")})
		require.NoError(t, err)
		v.Backup(restoretest.Uncompressed)
		_, page := visit(boardOf(v).Handler(), "/transactions")
		require.Equal(t, strings.ReplaceAll(want, "TID", v.G.LastTID().String()), strings.Join(commands(page), "\n"))
		require.Contains(t, page, "The repository does not have the state before it. A target may have it.")
	}
}

func TestForeignTextInASearchIsText(t *testing.T) {
	const path = "/Plone/\"><img src=x>';echo $(id) `id` !! \\ ~ *"
	b, _ := searched(t, "<img src=y>\u202e", path+"/delete_confirmation\nfrom https://bob:secret@example.com/")
	_, page := visit(b.Handler(), "/transactions?"+url.Values{"path": {path}, "user": {"<img"}}.Encode())
	require.NotRegexp(t, "<img|\u202e|secret", page)
	out, err := exec.Command("sh", "-c", `zodbrepl() { printf '%s\n' "$5"; }; `+commands(page)[0]).Output()
	require.NoError(t, err)
	require.Equal(t, path+"\n", string(out))
	_, page = visit(b.Handler(), "/transactions?path="+url.QueryEscape("https://bob:secret@example.com/Plone"))
	require.Contains(t, page, `name="path" value="/Plone"`)
}

func TestASearchSaysNoneOnlyOfWhatItHasRead(t *testing.T) {
	const none = "No transaction in the repository matches."
	b, v := searched(t, "editor", strings.Split(strings.Repeat("/Plone/a/edit ", 60), " ")...)
	_, page := visit(b.Handler(), "/transactions?user=nobody")
	require.Contains(t, page, none)
	require.Contains(t, page, "Searched from 2024-03-01 11:02:00 UTC back to the beginning")

	_, page = visit(b.Handler(), "/transactions?path=/Plone")
	require.Equal(t, 50, strings.Count(page, `class="tid"`))
	require.Contains(t, page, "back to 2024-03-01 10:12:00 UTC. Older transactions are not searched yet.")
	_, page = visit(b.Handler(), "/"+html.UnescapeString(between(page, `<p class="links"><a href="`, `"`)))
	require.Equal(t, 10, strings.Count(page, `class="tid"`))
	require.NotContains(t, page, `class="links"`)

	restoretest.Overwrite(t, string(v.Repo)+"/"+v.Increments()[0].File, 200, []byte("damage"))
	_, page = visit(b.Handler(), "/transactions?user=nobody")
	require.Contains(t, page, "2024-03-01 10:01:00 to 2024-03-01 11:02:00 UTC was not searched: ")
	require.NotContains(t, page, none)

	require.NoError(t, os.RemoveAll(string(v.Repo)))
	b.Searches["far"] = func(context.Context) (backend.Place, []string, error) {
		return nil, nil, errors.New("cannot reach sftp://bob:secret@bms2/x")
	}
	for query, want := range map[string]struct {
		code int
		text string
	}{
		"storage=main":           {503, "does not exist"},
		"storage=far":            {503, "cannot reach sftp://"},
		"storage=main&from=soon": {400, "From: "},
		"storage=main&user=%zz":  {400, "cannot read the address"},
		"storage=other":          {400, "cannot search a database"},
		"":                       {400, "use the form of a database"},
	} {
		code, page := visit(b.Handler(), "/transactions?"+query)
		require.Equal(t, want.code, code, query)
		require.Contains(t, page, want.text)
		require.NotRegexp(t, "No transaction|No match|secret", page)
	}
}

func TestAWatchSearchesItsSource(t *testing.T) {
	b, _ := searched(t, "editor", "/Plone/news/delete_confirmation")
	h := &monitor.Health{Storage: "/srv/Data.fs", Search: b.Searches["main"]}
	_, page := visit(h.Handler(), "/")
	_, page = visit(h.Handler(), "/"+html.UnescapeString(between(page, `<p class="scriptless"><a href="`, `"`)))
	require.Len(t, commands(page), 2)
}

func TestThePagesShowAndReadTimesInTheZoneOfTheSite(t *testing.T) {
	timezone.SetSite(func() (*time.Location, error) { return timezone.Load("Asia/Tokyo") })
	defer timezone.SetSite(nil)
	b, _ := searched(t, "editor", "/Plone/one", "/Plone/two")
	b.Set(monitor.Site{Storage: "main", Read: time.Date(2024, 3, 1, 12, 0, 0, 0, time.UTC)})

	_, page := visit(b.Handler(), "/transactions?from=2024-03-01+19:02&to=19:02")
	require.Contains(t, page, "2024-03-01 19:02:00 JST")
	require.Contains(t, page, "/Plone/one")
	require.NotContains(t, page, "/Plone/two")

	_, page = visit(b.Handler(), "/")
	require.Contains(t, page, "as of 2024-03-01 21:00:00 JST")
	require.Contains(t, page, "From (Asia/Tokyo)")
	require.NotContains(t, page, "UTC")
}
