//go:build interop

package export

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/scripts/interop/built"
)

// answer is what Plone says about an item.
type answer struct {
	Path, Type, Title, Editor, SHA256 string
	Members, Paragraphs               []string
}

func answersOf(t *testing.T, site string) (all []answer) {
	text, err := os.ReadFile(site + "/answers.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &all))
	require.Greater(t, len(all), 150)
	return all
}

func TestTheAnswersAreThoseOfPlone(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	site := built.PloneSite(t, root)
	for _, home := range []string{site, site + "/packed"} {
		data, out := "--data="+home+"/Data.fs", t.TempDir()
		dumped := ask[dump.Result](t, "dump", "/Volto", "-o", out, data)
		require.Empty(t, dumped.Warnings)
		files := filesOf(t, out)

		for _, want := range answersOf(t, site) {
			o := ask[browse.Object](t, "show", strings.TrimPrefix(want.Path, "/Volto")+"/view?a=b", data)
			require.Equal(t, []string{want.Path, want.Type, want.Title}, []string{o.Path, o.Item.Type, o.Item.Title})
			editor := o.Logins.Replace(o.Item.LastChange.User)
			assert.Equal(t, "Volto "+want.Editor, editor, "%s in %s", want.Path, home)
			if want.SHA256 != "" {
				assert.Equal(t, want.SHA256, fmt.Sprintf("%x", sha256.Sum256(files[want.Path[1:]])), want.Path)
				continue
			}
			assert.Equal(t, append([]string{want.Title}, want.Paragraphs...), o.Paragraphs, want.Path)
			var members []string
			for _, item := range ask[browse.Listing](t, "ls", want.Path, data).Items {
				members = append(members, item.Name)
			}
			assert.ElementsMatch(t, want.Members, members, want.Path)
		}
		assert.Equal(t, spaceOf(t, home), ask[diskusage.Result](t, "du", data).Total.Size)
	}

	data := "--data=" + site + "/Data.fs"
	users := ask[itemhistory.Result](t, "show", "/Volto/acl_users/source_users", "--history", data)
	assert.Equal(t, "Volto reviewer", users.Logins.Replace(users.Revisions[0].User), "who has removed a user")
	removed := ask[inventory.Removals](t, "ls", "/Volto", "--deleted", data).Removed
	require.Len(t, removed, 1)
	assert.Equal(t, "/Volto/section-2/report-4.pdf", removed[0].Path)

	blobs, err := filepath.Glob(site + "/blobs/*/*/*/*/*/*/*/*/*.blob")
	require.NoError(t, err)
	last := ask[browse.Object](t, "show", blobs[len(blobs)-1], "--referrers", data)
	assert.Equal(t, "a part of /Volto/section-2/photo-7.png", last.Place.String(), "the last scale")
}

func TestTheWalkFromAnItemFindsThePartsThatDuCounts(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	site := built.PloneSite(t, root)
	f, closer, err := filestorage.Open(site + "/Data.fs")
	require.NoError(t, err)
	defer closer.Close()
	index, end, err := f.LoadIndex(site + "/Data.fs.index")
	require.NoError(t, err)
	v := graph.NewView(f, index, end)
	m, err := v.Map(t.Context(), graph.MapOptions{})
	require.NoError(t, err)
	ofMap := map[graph.Slot][]filestorage.OID{}
	for _, s := range m.Order {
		if m.Roles[s] == graph.Part {
			ofMap[m.ItemOf(s)] = append(ofMap[m.ItemOf(s)], m.OID(s))
		}
	}

	paths := []string{"/Plone/news/year-0", "/Plone/outside", "/Volto/acl_users/source_users"}
	for page := range 9 { // they have relations, versions and a comment
		paths = append(paths, fmt.Sprint("/Plone/news/year-0/page-", page))
	}
	for _, a := range answersOf(t, site) {
		paths = append(paths, a.Path)
	}
	for _, path := range paths {
		found, err := v.Locate(t.Context(), graph.NewPath(path))
		require.NoError(t, err)
		w := v.Walk(t.Context())
		x, err := w.Object(found.OID)
		require.NoError(t, err)
		r, err := v.Load(found.OID)
		require.NoError(t, err)

		var walked []filestorage.OID
		parts := w.Parts(x, true, int(content.Thorough))
		for _, to := range r.References {
			walked = append(walked, parts.Of(to.OID).OIDs...)
		}
		slices.Sort(walked)
		assert.ElementsMatch(t, ofMap[m.Slot(found.OID)], slices.Compact(walked), path)
	}
}

func TestNoContainerOfPloneHasAnUnknownLayout(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	data, out := "--data="+built.PloneSite(t, root)+"/Data.fs", t.TempDir()
	assert.Empty(t, ask[dump.Result](t, "dump", "/", "-o", out+"/all", data).Warnings)
	assert.Empty(t, ask[diskusage.Result](t, "du", "--top=10000", data).Warnings)
	assert.Empty(t, ask[inventory.Removals](t, "ls", "/", "--deleted", data).Warnings)
	for name, file := range filesOf(t, out) {
		assert.NotEmpty(t, file, name)
	}

	var states []string
	for _, item := range ask[browse.Listing](t, "ls", "/Plone/portal_workflow/simple_publication_workflow/states",
		data).Items {
		states = append(states, ask[browse.Object](t, "show", item.Path, data).Item.Name)
	}
	assert.Equal(t, []string{"pending", "private", "published"}, states)
}

func TestAPageOfVoltoWithItemsInItIsDumpedAsAFileOfHTML(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	site, out := built.PloneSite(t, root), t.TempDir()
	section := answersOf(t, site)[0]
	require.NotEmpty(t, section.Members)
	require.NotEmpty(t, section.Paragraphs)

	dumped := ask[dump.Result](t, "dump", section.Path, "-o", out+"/page.html", "--data="+site+"/Data.fs")
	assert.Contains(t, fmt.Sprint(dumped.Warnings), "it also has items in it")
	text := html.UnescapeString(string(filesOf(t, out)["page.html"]))
	for _, paragraph := range section.Paragraphs {
		assert.Contains(t, text, "<p>"+paragraph+"</p>")
	}
}

// docs/look.md states what this test does.
func TestTheJSONOfAPageGoesBackIntoVolto(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	const page = "/Volto/section-0/article-0"
	python, home := interpreter(t, ".venvplone/bin/python"), t.TempDir()
	built.CopyPloneSite(t, root, home)
	run(t, python, "plone_site.py", "facts", home)
	data := "--data=" + home + "/Data.fs"
	revisions := ask[itemhistory.Result](t, "show", page, "--history", data).Revisions
	created := "--at=" + revisions[len(revisions)-1].TID.String()
	first := ask[browse.Object](t, "show", page, created, data).Paragraphs
	require.NotEqual(t, first, ask[browse.Object](t, "show", page, data).Paragraphs)

	site := servePlone(t, python, home)
	blocks := run(t, binary, "dump", page, created, "-o", "-", data)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPatch,
		site.url+"/Volto/++api++/section-0/article-0", bytes.NewReader(blocks))
	require.NoError(t, err)
	r.SetBasicAuth("admin", "secret")
	r.Header.Set("Accept", "application/json")
	r.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultTransport.RoundTrip(r)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusNoContent, response.StatusCode)
	require.Equal(t, first, ask[browse.Object](t, "show", page, data).Paragraphs)
}
