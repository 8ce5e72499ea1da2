//go:build interop

package export

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/classes"
	"zodbrepl/scripts/interop/built"
)

// runPloneWith runs the Python of Plone with one directory of scripts/addon.sh, and returns all that it prints.
func runPloneWith(t *testing.T, addon string, args ...any) string {
	t.Helper()
	stamp := interpreter(t, ".addons/"+addon+"/.stamp")
	cmd := command(t, interpreter(t, ".venvplone/bin/python"), args...)
	cmd.Env = append(cmd.Env, "PYTHONPATH="+strings.TrimSuffix(stamp, "/.stamp"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// zodbverifyError is an error in the summary of zodbverify, with its count, and then its oids.
var zodbverifyError = regexp.MustCompile(`(?m)^(\w+Error: .*: \d+)\n(0x.*)$`)

// findAsZodbverifyReports searches for the one error that zodbverify has without the add-on, pasted as it is. It
// requires that both have the same records.
func findAsZodbverifyReports(t *testing.T, data string) classes.Uses {
	t.Helper()
	errors := zodbverifyError.FindAllStringSubmatch(runPloneWith(t, "zodbverify", "-m", "zodbverify", "-f", data), -1)
	require.Len(t, errors, 1)
	var reported []filestorage.OID
	for text := range strings.FieldsSeq(errors[0][2]) {
		oid, err := filestorage.ParseOID(text)
		require.NoError(t, err)
		reported = append(reported, oid)
	}

	uses := ask[classes.Uses](t, "find", "--class", errors[0][1], "-f", data)
	var listed []filestorage.OID
	for _, row := range uses.Rows {
		listed = append(listed, row.OID)
	}
	slices.Sort(listed)
	require.Equal(t, reported, slices.Compact(listed))
	require.Equal(t, len(reported), uses.Total.Records)
	return uses
}

// classRows returns the rows as text, without what differs between runs: oids, intids and the ids of histories.
func classRows(uses classes.Uses) (rows []string) {
	number := regexp.MustCompile(`\d{4,}`)
	for _, r := range uses.Rows {
		row := fmt.Sprint(r.Use, " ", r.NamedAs, " ", r.Path, " ", number.ReplaceAllString(r.Attribute, "N"))
		for _, item := range []*classes.Item{r.VersionOf, r.Deleted} {
			if item != nil {
				row += " of " + item.ID
			}
		}
		rows = append(rows, strings.TrimSpace(row))
	}
	return rows
}

func TestTheUsesOfARemovedAddOnAreThoseThatZodbverifyReports(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	home := t.TempDir()
	data := home + "/Data.fs"
	built.CopyPloneSite(t, root, home)
	require.Zero(t, ask[classes.Uses](t, "find", "--class", "collective.easyform", "-f", data).Total)

	runPloneWith(t, "easyform", "plone_addon.py", "use", home)
	used := findAsZodbverifyReports(t, data)
	const version = "version marker-interface /Plone/portal_historiesstorage " +
		"zvc_repo._histories['N']._versions['2']._data._object.object.__provides__ of thanks"
	assert.Subset(t, classRows(used), []string{
		"content own-class /Plone/forms/contact",
		"content reference /Plone/forms _tree['contact']",
		"content marker-interface /Plone/forms/thanks __provides__",
		"content value /Plone/forms/annotated __annotations__['example.schema']['wanted'][0]",
		"content own-class /Plone _components.intids.ids[<KeyReferenceToPersistent>].object of leaked",
		"registration value /Plone _components._utility_registrations" +
			"[(plone.browserlayer.interfaces.ILocalBrowserLayerType, 'collective.easyform')][0]",
		"garbage own-class /Plone/forms _tree['deleted'] of deleted",
		version,
	})
	assert.Equal(t, 3, used.Total.Registrations)
	for _, row := range used.Rows {
		assert.NotEqual(t, "/Plone/forms/mention", row.Path, "its description only has the name")
		run(t, binary, "show", row.Path, "-f", data)
		if row.VersionOf != nil {
			item := ask[browse.Object](t, "show", row.VersionOf.UID, "-f", data)
			assert.Equal(t, "/Plone/forms/thanks", item.Answer.Path)
		}
	}

	runPloneWith(t, "easyform", "plone_addon.py", "clean", home)
	cleaned := findAsZodbverifyReports(t, data).Total
	require.Equal(t, classes.Count{Records: cleaned.Garbage + 1, Versions: 1, Garbage: cleaned.Garbage}, cleaned)
	require.Greater(t, cleaned.Garbage, used.Total.Garbage)
	then := ask[classes.Uses](t, "find", "--class", "collective.easyform.", "--at", used.LastTID, "-f", data)
	assert.Equal(t, used.Rows, then.Rows)

	runPloneWith(t, "easyform", "plone_addon.py", "pack", home)
	assert.Equal(t, []string{version}, classRows(findAsZodbverifyReports(t, data)), "the pack has removed the garbage")
}
