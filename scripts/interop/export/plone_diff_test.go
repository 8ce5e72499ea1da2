//go:build interop

package export

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/restore/browse/statediff"
	"zodbrepl/scripts/interop/built"
)

// rest sends JSON to the REST API of the site /Volto.
func (p *plone) rest(method, path string, body any) {
	p.t.Helper()
	text, err := json.Marshal(body)
	require.NoError(p.t, err)
	r, err := http.NewRequestWithContext(p.t.Context(), method, p.url+"/Volto/++api++"+path, bytes.NewReader(text))
	require.NoError(p.t, err)
	r.SetBasicAuth("admin", "secret")
	r.Header.Set("Accept", "application/json")
	r.Header.Set("Content-Type", "application/json")

	response, err := http.DefaultTransport.RoundTrip(r)
	require.NoError(p.t, err)
	require.NoError(p.t, response.Body.Close())
	require.Less(p.t, response.StatusCode, 300, path)
}

func TestTheEditsOfPloneAreShownAcrossAPack(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	python, home := interpreter(t, ".venvplone/bin/python"), t.TempDir()
	require.NoError(t, os.WriteFile(home+"/site.yaml", fmt.Appendf(nil,
		"data: %s/Data.fs\nblobs: %[1]s/blobs\nrepository: %s\nscratch: %[1]s\n", home, t.TempDir()), 0o600))
	config := "--config=" + home + "/site.yaml"
	built.CopyPloneSite(t, root, home)
	run(t, python, "plone_site.py", "facts", home)
	site := servePlone(t, python, home)

	type object = map[string]any
	const classic, article, report = "/Plone/news/year-1/page-0", "/section-0/article-0", "/section-0/report-0.pdf"
	edit := func(colour, size string, order ...string) {
		text := "A " + colour + " car"
		site.rest(http.MethodPatch, article, object{"blocks_layout": object{"items": order}, "blocks": object{
			"t": object{"@type": "title"},
			"i": object{"@type": "image", "size": size},
			"s": object{"@type": "slate", "plaintext": text,
				"value": []any{object{"type": "p", "children": []any{object{"text": text}}}}}}})
	}
	edit("red", "s", "t", "s", "i")
	before := "--since=" + ask[browse.Listing](t, "ls", config).LastTID.String()
	edit("blue", "l", "i", "t", "s")
	site.rest(http.MethodPost, article+"/@workflow/retract", object{})
	site.rest(http.MethodPatch, report, object{"file": object{"filename": "new.txt", "content-type": "text/plain",
		"encoding": "base64", "data": "bmV3"}})
	site.post(classic+"/@@edit", "form.widgets.IDublinCore.title=Overwritten&form.buttons.save=Save&"+
		"form.widgets.IRichTextBehavior.text=<p>Grüße, 世间 1 0</p>")

	run(t, binary, "backup", config)
	site.post("/Control_Panel/Database/main/manage_pack", "days:float=0")
	run(t, binary, "backup", config)

	for path, all := range map[string][]string{
		classic: {`title: "Page 0" -> "Overwritten"`, "| <p>Grüße, 世[-界-]{+间+} 1 0</p>"},
		"/Volto" + article: {"| <p>A [-red-]{+blue+} car</p>", `blocks[block 1, image][size]: "s" -> "l"`,
			"blocks[block 1, image]: moved (from [block 3, image]", `[review_state]: "published" -> "private"`},
		"/Volto" + report: {`file("report-0.pdf", application/pdf, `, `file("new.txt", text/plain, 3 B)`,
			"the content has changed"},
	} {
		shown := string(run(t, binary, "show", path, "--history", "--diff", before, config))
		for _, want := range all {
			assert.Contains(t, shown, want)
		}
		assert.NotContains(t, shown, "not compared")
	}
}

func TestEachChangedAttributeOfPloneHasADifference(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	site := built.PloneSite(t, root)
	data := "--data=" + site + "/Data.fs"
	assert.Contains(t, string(run(t, binary, "show", "/Volto/portal_registry", "--diff", data)),
		"_records[_values][plone.use_uuid_as_userid]: False -> True")

	for _, item := range answersOf(t, site) {
		for _, r := range ask[itemhistory.Result](t, "show", item.Path, "--diff", data).Revisions {
			require.Empty(t, r.Diff.Note, item.Path)
			shown := []string{"__annotations__", "blocks_layout"} // the annotations and the blocks show their changes
			for _, d := range r.Diff.Differences {
				assert.NotEqual(t, statediff.Unknown, d.Kind, "%s %s", item.Path, d.Name())
				shown = append(shown, d.Attribute)
			}
			assert.Subset(t, shown, r.Changed, item.Path)
		}
	}
}
