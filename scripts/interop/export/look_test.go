//go:build interop

package export

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/diskusage"
)

// ask returns the result of a command.
func ask[T any](t *testing.T, args ...any) (result T) {
	t.Helper()
	require.NoError(t, json.Unmarshal(run(t, binary, append(args, "--json")...), &result))
	return result
}

// spaceOf returns the bytes of the Data.fs and the blobs in a directory.
func spaceOf(t *testing.T, home string) int64 {
	fi, err := os.Stat(home + "/Data.fs")
	require.NoError(t, err)
	size := fi.Size()
	for name, content := range filesOf(t, home+"/blobs") {
		if strings.HasSuffix(name, ".blob") {
			size += int64(len(content))
		}
	}
	return size
}

// requirePackAsForetold requires that du knows the size before a pack, and within some bytes that after it.
func requirePackAsForetold(t *testing.T, home string, within float64, pack func()) {
	u := ask[diskusage.Result](t, "du", "-f", home+"/Data.fs")
	require.Equal(t, spaceOf(t, home), u.Total.Size)
	require.Positive(t, min(u.Total.Old, u.Total.Garbage, u.Total.Blobs))
	pack()
	require.InDelta(t, spaceOf(t, home), u.Total.Size-*u.Freed, within)
}

func TestSpaceAndCutReferencesAreAsZODBFindsThem(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	site := func(action string) []byte {
		return run(t, interpreter(t, ".venv/bin/python"), "tree_site.py", action, home)
	}
	var analyzed struct {
		TID           string
		Counts, Sizes map[string]int64
	}
	require.NoError(t, json.Unmarshal(site("make"), &analyzed))
	counts, sizes := map[string]int64{}, map[string]int64{}
	byClass := ask[diskusage.Result](t, "du", "-f", home+"/Data.fs", "--by", "class", "--at", analyzed.TID)
	for _, g := range byClass.Groups {
		if g.Records > 0 {
			counts[g.Name], sizes[g.Name] = g.Records, g.Data
		}
	}
	require.Equal(t, analyzed.Counts, counts)
	require.Equal(t, analyzed.Sizes, sizes)

	steps := run(t, binary, "export", "-f", home+"/Data.fs", "--path", "/site/news", "--cut-parents", "-o",
		home+"/news.zexp")
	require.Contains(t, string(steps), "2 references. After the import:\n  set __parent__ of /site/news to /site\n"+
		"  set related of /site/news to /site/other\n")
	require.NotContains(t, string(filesOf(t, home)["news.zexp"]), "otherother")
	require.JSONEq(t, `{"cut": true, "shared": true, "pages": true}`, string(site("import")))

	requirePackAsForetold(t, home, filestorage.MagicSize, func() { site("pack") })
}

func TestAKilledDumpLeavesTheWholeOutputOrNone(t *testing.T) {
	t.Parallel()
	var dir string
	args := func() []any { return []any{"dump", "/", "-f", root + "/fixtures/data/blobs.fs", "-o", dir + "/out"} }
	dir = t.TempDir()
	run(t, binary, args()...)
	whole, outcomes := filesOf(t, dir+"/out"), map[bool]bool{}
	require.NotEmpty(t, whole)
	killAtEachChange(t, func() []any {
		dir = t.TempDir()
		return args()
	}, func(where string) {
		_, err := os.Stat(dir + "/out")
		if outcomes[err == nil] = true; err != nil {
			run(t, binary, args()...)
		}
		require.Equal(t, whole, filesOf(t, dir+"/out"), where)
	})
	require.Len(t, outcomes, 2)
}
