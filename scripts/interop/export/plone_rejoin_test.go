//go:build interop

package export

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse/period"
	"zodbrepl/scripts/interop/built"
)

func TestTheEditorsOfPloneGetTheirWorkBackAfterAFailover(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	python, former, promoted, shared := interpreter(t, ".venvplone/bin/python"), t.TempDir(), t.TempDir(), t.TempDir()
	configure := func(home string) string {
		require.NoError(t, os.Mkdir(home+"/import", 0o700))
		require.NoError(t, os.WriteFile(home+"/site.yaml", fmt.Appendf(nil,
			"data: %s/Data.fs\nblobs: %[1]s/blobs\nscratch: %[1]s\nrepository: %s\ntargets: [%s]\nfrom: %[3]s\n",
			home, t.TempDir(), shared), 0o600))
		return "--config=" + home + "/site.yaml"
	}
	a, b := configure(former), configure(promoted)
	built.CopyPloneSite(t, root, former)
	run(t, binary, "backup", a)
	run(t, binary, "watch", "--once", b)

	const page, upload = "/Plone/news/year-1/page-0", "/Plone/news/year-1/minutes.pdf"
	run(t, python, "plone_site.py", "edit", former)
	site := servePlone(t, python, former)
	site.post(page+"/@@edit", "form.widgets.IDublinCore.title=Edited&form.widgets.IRichTextBehavior.text=Lost words&"+
		"form.buttons.save=Save")
	site.post("/Plone/news/year-3/n.bin/delete_confirmation", "form.buttons.Delete=Delete")
	uploaded := site.get(upload + "/@@download/file")
	site.stop()
	run(t, binary, "promote", b)
	run(t, binary, "backup", b)

	report := ask[struct {
		Lost period.Work `json:"lost_work"`
	}](t, "rejoin", a)
	var named, commands []string
	for _, it := range report.Lost.Items {
		named = append(named, fmt.Sprint(it.Kind, " ", it.Path, " ", it.Title, " ", it.Users))
		commands = append(commands, it.Commands...)
	}
	require.Empty(t, report.Lost.Problems)
	require.Equal(t, []string{
		"moved /Plone/news/later Later [editor]",
		"created " + upload + " Minutes [editor]",
		"changed " + page + " Edited [admin]",
		"deleted /Plone/news/year-3/n.bin Notes [admin]",
	}, named)

	// The new master is packed before anybody reads the report.
	run(t, python, "plone_site.py", "facts", promoted)
	site = servePlone(t, python, promoted)
	site.post(page+"/delete_confirmation", "form.buttons.Delete=Delete")
	site.post("/Control_Panel/Database/main/manage_pack", "days:float=0")
	run(t, binary, "backup", b)
	run(t, binary, "watch", "--once", a)

	out := promoted + "/import"
	run(t, "sh", "-ec", `zodbrepl() { "$0" "$@"; }; cd "$1"; `+strings.Join(commands, "\n"), binary, out)
	files := filesOf(t, out)
	only := func(pattern string) string {
		found, _ := filepath.Glob(filepath.Join(out, pattern))
		require.Len(t, found, 1, pattern)
		return filepath.Base(found[0])
	}
	testkit.RequireSame(t, []byte(uploaded), files[only("minutes-*.pdf")])
	require.Equal(t, "Lost words", string(files[only("page-0-*.html")]))
	for _, item := range []string{page, upload} {
		site.post(path.Dir(item)+"/manage_importObject", "set_owner:int=0&file="+only(path.Base(item)+"-*.zexp"))
	}
	require.Contains(t, site.get(page), "Lost words")
	testkit.RequireSame(t, []byte(uploaded), []byte(site.get(upload+"/@@download/file")))
}
