//go:build interop

package export

import (
	"fmt"
	"html"
	"net/http"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/scripts/interop/built"
)

func TestPloneIsLookedIntoAsItServesItself(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	python, home, repo := interpreter(t, ".venvplone/bin/python"), t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(home+"/import", 0o700))
	require.NoError(t, os.WriteFile(home+"/site.yaml", fmt.Appendf(nil,
		"data: %s/Data.fs\nblobs: %[1]s/blobs\nrepository: %s\nscratch: %[1]s\n", home, repo), 0o600))
	config := "--config=" + home + "/site.yaml"
	built.CopyPloneSite(t, root, home)
	run(t, python, "plone_site.py", "extend", home)
	site := servePlone(t, python, home)
	const page = "/Plone/news/year-1/page-0"
	served := map[string]string{}
	for name, url := range map[string]string{
		"news/year-3/n.bin": "/@@download/file", "news/year-1/picture.png": "", "types/large.bin": "",
		"types/small.png": "", "types/chunks.bin": "/@@download/file",
	} {
		served[name] = site.get("/Plone/" + name + url)
	}
	served["types/story.image.png"] = site.get("/Plone/types/story/@@download/image")
	served["types/template.html"] = site.get("/Plone/types/template/document_src?raw=1")
	served["types/method.html"] = regexp.MustCompile(`<p>.*</p>`).FindString(site.get("/Plone/types/method"))
	uid, shown, listing := site.get(page+"/@@uuid"), site.get(page), site.get("/Plone/news/year-1")
	fileUID := site.get("/Plone/news/year-3/n.bin/@@uuid")
	then := "--at=" + ask[browse.Listing](t, "ls", config).LastTID.String()

	site.post(page+"/@@edit", "form.widgets.IDublinCore.title=Overwritten&form.widgets.IRichTextBehavior.text=Bad&"+
		"form.buttons.save=Save")
	for _, path := range []string{"/Plone/news/year-3/n.bin", "/Plone/subsite"} {
		site.post(path+"/delete_confirmation", "form.buttons.Delete=Delete")
	}
	run(t, binary, "backup", config)
	requirePackAsForetold(t, home, 10_000, func() { // the request itself commits a transaction
		site.post("/Control_Panel/Database/main/manage_pack", "days:float=0")
	})
	run(t, binary, "backup", config)

	items := ask[browse.Listing](t, "ls", "/Plone/news/year-1", then, config).Items
	require.Len(t, items, 11)
	for _, item := range items {
		assert.Regexp(t, `(?s)<a [^>]*`+regexp.QuoteMeta(item.Path)+`[^>]*>\s*`+item.Title, listing)
	}
	dumped := ask[dump.Result](t, "dump", "/Plone", "-o", home+"/out", then, config)
	files := filesOf(t, home+"/out")
	require.Len(t, files, int(dumped.Verified))
	for name, want := range served {
		assert.True(t, want == string(files[name]) && want != "", name)
	}
	assert.Equal(t, "<p>Grüße, 世界 1 0</p>", string(files["news/year-1/page-0.html"]))
	assert.Contains(t, html.UnescapeString(shown), string(files["news/year-1/page-0.html"]))
	assert.Equal(t, []string{"<p>A story</p>", "return 1\n", "https://example.com"}, []string{
		string(files["types/story.html"]), string(files["types/code.py"]), string(files["types/link.txt"])})
	assert.JSONEq(t, `{"blocks": {"a": {"plaintext": "`+strings.Repeat("ü", 2000)+
		`"}}, "blocks_layout": {"items": ["a"]}}`,
		string(files["types/volto.json"]))
	assert.Contains(t, string(files["types/plate.json"]), "Written in Plate")
	assert.Equal(t, []string{"Written in Plate"},
		ask[browse.Object](t, "show", "/Plone/types/plate", config).Paragraphs)
	testkit.RequireSame(t, []byte(served["news/year-3/n.bin"]),
		run(t, binary, "dump", "/Plone/news/year-3/n.bin", "-o", "-", config))
	assert.Contains(t, ask[browse.Object](t, "show", page, config).Attributes,
		browse.Attribute{Name: "_plone.uuid", Value: strconv.Quote(uid)})
	revisions := ask[itemhistory.Result](t, "show", page, "--history", config).Revisions
	require.Len(t, revisions, 2)
	assert.Subset(t, revisions[0].Changed, []string{"text", "title"})
	assert.Equal(t, []string{"admin", browse.Created}, []string{revisions[0].User, revisions[1].Kind})
	assert.Equal(t, "/Plone/types/large.bin", ask[diskusage.Result](t, "du", "/Plone", config).Groups[1].Name)

	// The subsite comes back by the command that is listed for it.
	removed := ask[inventory.Removals](t, "ls", "/Plone", "--deleted", config).Removed
	require.Len(t, removed, 2)
	require.Equal(t, []string{"/Plone/subsite", "admin"}, []string{removed[0].Path, removed[0].By.User})
	steps := run(t, "sh", "-c", `cd "$1" && "$0"`+strings.TrimPrefix(removed[0].Command, "zodbrepl")+
		" && mv *.zexp sub.zexp", binary, home+"/import")
	assert.Contains(t, string(steps), "set __bases__ of")
	site.post("/Plone/manage_importObject", "file=sub.zexp&set_owner:int=0")
	assert.Contains(t, site.get("/Plone/subsite/inner"), "Inner")
	assert.Contains(t,
		fmt.Sprint(ask[browse.Object](t, "show", "/Plone/_components", "--referrers", config).Referrers),
		"a part of /Plone/subsite")

	// So does the overwritten page, with the links to it.
	steps = run(t, binary, "export", "--path", page, then, "-o", home+"/import/page.zexp", config)
	require.Contains(t, string(steps), "delete it before the import")
	site.post(page+"/delete_confirmation", "form.buttons.Delete=Delete")
	site.post(path.Dir(page)+"/manage_importObject", "file=page.zexp&set_owner:int=0")
	assert.Equal(t, contentCore.FindAllString(shown, -1), contentCore.FindAllString(site.get(page), -1))
	status, _ := site.request(http.MethodGet, "/Plone/resolveuid/"+uid, nil)
	assert.Equal(t, http.StatusMovedPermanently, status)

	// The UID means the imported page now. The deleted file is found by its UID, and under the new name of its folder.
	imported := ask[browse.Object](t, "show", "../resolveuid/"+uid, config)
	assert.Equal(t, []any{page, (*browse.Change)(nil)}, []any{imported.Path, imported.Removal})
	site.post("/Plone/news/manage_renameObject", "id=year-3&new_id=renamed")
	for _, name := range []string{"/Plone/news/renamed/n.bin", "https://example.com/resolveuid/" + fileUID +
		"/@@download/file"} {
		testkit.RequireSame(t, []byte(served["news/year-3/n.bin"]), run(t, binary, "dump", name, "-o", "-", config))
		assert.Equal(t, "/Plone/news/year-3/n.bin", ask[browse.Object](t, "show", name, config).Path)
		assert.Contains(t, string(run(t, binary, "export", name, "-o", home+"/n.zexp", config)),
			"exported /Plone/news/year-3/n.bin")
	}
}
