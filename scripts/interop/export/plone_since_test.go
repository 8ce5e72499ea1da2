//go:build interop

package export

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/period"
	"zodbrepl/scripts/interop/built"
)

func TestTheActionsOfPloneAreNamedAsEditorsKnowThem(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	python, home := interpreter(t, ".venvplone/bin/python"), t.TempDir()
	built.CopyPloneSite(t, root, home)
	run(t, python, "plone_site.py", "facts", home)
	site := servePlone(t, python, home)

	type object = map[string]any
	const folder = "/Volto/section-0"
	data := "--data=" + home + "/Data.fs"
	site.rest(http.MethodPost, "/section-0", object{"@type": "Document", "id": "offer", "title": "Offer"})
	since := "--since=" + ask[browse.Listing](t, "ls", data).LastTID.String()
	site.rest(http.MethodPost, "/section-0/offer/@workflow/publish", object{})
	site.rest(http.MethodPost, "/section-0/offer/@sharing", object{"entries": []any{
		object{"id": "Reviewers", "type": "group", "roles": object{"Editor": true}}}})
	site.rest(http.MethodPost, "/section-1/@move", object{"source": folder + "/report-0.pdf"})
	site.rest(http.MethodPatch, "/section-0/article-0", object{"id": "renamed"})

	listed := string(run(t, binary, "ls", "/Volto", since, data))
	require.Regexp(t, `/offer .*\n  set to "published" by admin, .*\n  changed by admin, .*sharing`, listed)
	require.Regexp(t, `\n  moved from /Volto/section-0/report-0.pdf by admin, .*\n3 items`, listed)
	require.Regexp(t, `/renamed .*\n  moved from /Volto/section-0/article-0 by admin`, listed)

	history := string(run(t, binary, "show", folder+"/offer", "--history", since, data))
	diff := string(run(t, binary, "show", folder+"/offer", "--diff", since, data))
	t.Log(history, diff)
	require.NotContains(t, listed+history, "workflow_history")
	for _, shown := range []string{listed, history, diff} {
		require.Contains(t, shown, `set to "published"`)
		require.NotRegexp(t, "_Permission|permissions", shown)
	}

	l := ask[struct {
		Commands []string `json:"revert_commands"`
	}](t, "ls", since, "--user=admin", data)
	require.Len(t, l.Commands, 1)
	require.Regexp(t, "restore_item.py /Volto --revert --at before:[0-9a-f]{16} --user admin", l.Commands[0])
}

func TestTheChangesOfPloneAreListedAcrossItsPacks(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	python, home := interpreter(t, ".venvplone/bin/python"), t.TempDir()
	require.NoError(t, os.Mkdir(home+"/import", 0o700))
	require.NoError(t, os.WriteFile(home+"/site.yaml", fmt.Appendf(nil,
		"data: %s/Data.fs\nblobs: %[1]s/blobs\nrepository: %s\nscratch: %[1]s\n", home, t.TempDir()), 0o600))
	config := "--config=" + home + "/site.yaml"
	built.CopyPloneSite(t, root, home)
	since := "--since=" + ask[browse.Listing](t, "ls", config).LastTID.String()

	const page, upload = "/Plone/news/year-1/page-0", "/Plone/news/year-1/minutes.pdf"
	run(t, python, "plone_site.py", "edit", home)
	site := servePlone(t, python, home)
	backUpAndPack := func() {
		run(t, binary, "backup", config)
		site.post("/Control_Panel/Database/main/manage_pack", "days:float=0")
	}
	site.post("/Plone/news/year-3/n.bin/delete_confirmation", "form.buttons.Delete=Delete")
	site.post(page+"/@@edit", "form.widgets.IDublinCore.title=Edited&form.buttons.save=Save")
	backUpAndPack()
	site.post(upload+"/@@edit", "form.widgets.title=Corrected&form.widgets.file.action=nochange&"+
		"form.buttons.save=Save")
	site.post("/Plone/news/year-2/delete_confirmation", "form.buttons.Delete=Delete")
	backUpAndPack()
	site.post(page+"/@@edit", "form.widgets.IDublinCore.title=Edited&form.widgets.IRichTextBehavior.text=New words&"+
		"form.buttons.save=Save")

	list := func(args ...any) (named, commands []string) {
		l := ask[period.Listing](t, append([]any{"ls", since, config}, args...)...)
		require.Empty(t, l.Problems)
		for _, it := range l.Changed {
			named = append(named, fmt.Sprint(it.Kind, " ", it.Path, " ", it.Title, " ", it.Users, it.FormerPath))
			commands = append(commands, it.Commands...)
		}
		return named, commands
	}
	named, commands := list()
	require.Equal(t, []string{
		"moved /Plone/news/later Later [editor]/Plone/later",
		"created " + upload + " Corrected [admin editor]",
		"changed " + page + " Edited [admin]",
		"deleted /Plone/news/year-2 Year 2 [admin]",
		"deleted /Plone/news/year-3/n.bin Notes [admin]",
		"changed /  [admin]", // the request for the first pack has given Zope the keys of its forms
	}, named)
	withinDeleted, _ := list("/Plone/news/year-2/page-1")
	require.Equal(t, named[3:4], withinDeleted)

	out := home + "/import"
	shown := run(t, "sh", "-ec", `zodbrepl() { "$0" "$@"; }; cd "$1"; `+strings.Join(commands, "\n"), binary, out)
	require.Contains(t, string(shown), "Page 0", "the title before both packs")
	exported, _ := filepath.Glob(out + "/year-2-*.zexp")
	require.Len(t, exported, 1)
	site.post("/Plone/news/manage_importObject", "set_owner:int=0&file="+filepath.Base(exported[0]))
	require.Contains(t, site.get("/Plone/news/year-2/page-1"), "Page 1")
}
