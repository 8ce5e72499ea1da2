package main

import (
	"bytes"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/restore/browse/graph/graphtest"
)

// The oids of newPloneSite. A copy is what an import or restore_item.py makes.
const (
	ploneOID filestorage.OID = 10 + iota
	ploneTreeOID
	newsOID
	newsTreeOID
	storyOID
	zopeFileOID
	newsCopyOID
	newsCopyTreeOID
	storyCopyOID
)

func newsFolder(folder, tree, story filestorage.OID) []fixtures.Record {
	return []fixtures.Record{
		graphtest.Item(folder, "portal_type", "Folder", "_plone.uuid", strings.Repeat("a", 32), "_tree", tree),
		graphtest.SmallTree(tree, "story", story),
		graphtest.Item(story, "portal_type", "Document", "_plone.uuid", strings.Repeat("b", 32)),
	}
}

// newPloneSite returns a site whose last transaction has deleted /Plone/news, and /Plone/plain, which is not Plone's.
func newPloneSite(t *testing.T) (s *contentSite, before, deletion filestorage.TID) {
	s = newContentSite(t, "directory")
	before = s.store(append(newsFolder(newsOID, newsTreeOID, storyOID),
		graphtest.Mapping(0, "Application", docsOID),
		graphtest.Item(docsOID, "Plone", ploneOID, "_objects", graphtest.Tuple{graphtest.Dict{"id", "Plone"}}),
		graphtest.Item(ploneOID, "_tree", ploneTreeOID), graphtest.Item(zopeFileOID, "title", "plain"),
		graphtest.SmallTree(ploneTreeOID, "news", newsOID, "plain", zopeFileOID, "welcome", pageOID))...)
	deletion = s.store(graphtest.SmallTree(ploneTreeOID, "welcome", pageOID))
	return s, before, deletion
}

func TestADeletedItemOfPloneHasTheCommandThatRestoresIt(t *testing.T) {
	s, before, deletion := newPloneSite(t)
	want := `zconsole run ZOPE.CONF \S+/restore_item.py /Plone/news --at before:` + deletion.String()
	for _, line := range []string{"ls /Plone --deleted", "ls /Plone --since " + before.String(), "find story",
		"export /Plone/news -o news.zexp", "export /Plone/news --dry-run --at before:" + deletion.String()} {
		var stdout, stderr bytes.Buffer
		cmd := exec.Command("zodbrepl", strings.Fields(line)...)
		cmd.Stdout = &stdout
		cmd.Stderr = &stderr
		require.NoError(t, cmd.Run(), line)
		require.NotContains(t, stdout.String(), "restore_item", line)
		require.Regexp(t, "\n  "+want+".*\n  for ZOPE.CONF, ", stderr.String(), line)
		require.Equal(t, 1, strings.Count(stderr.String(), "zconsole run"), line)

		document, err := exec.Command("zodbrepl", strings.Fields(line+" --json")...).Output()
		require.NoError(t, err, line)
		require.NoError(t, checkJSON(strings.Fields(line)[0], document))
		require.Regexp(t, `"restore_command": ?"`+want, string(document), line)
	}

	tty, shown := terminal(t)
	require.Zero(t, run(strings.Fields("zodbrepl ls /Plone --deleted -f "+s.data), tty, &bytes.Buffer{}))
	require.Regexp(t, `2 removals found(?s:.*)Plone:\r?\n  `+want, shown())
	require.NotContains(t, merged(t, "export /Plone/plain -o plain.zexp"), "restore_item")
}

func TestTheFormsBelowAListAreCompletedFromItsRows(t *testing.T) {
	s, before, _ := newPloneSite(t)
	s.store(graphtest.Item(newsCopyOID, "portal_type", "Folder", "_plone.uuid", strings.Repeat("c", 32)),
		graphtest.SmallTree(ploneTreeOID, "events", newsCopyOID, "welcome", pageOID))
	s.store(graphtest.SmallTree(ploneTreeOID, "welcome", pageOID))
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")

	for _, line := range []string{"ls /Plone --deleted", "ls /Plone --since " + before.String(),
		"find n /Plone -r repo"} {
		shown := merged(t, line)
		require.Equal(t, 1, strings.Count(shown, "zodbrepl export "), shown)
		require.Equal(t, 1, strings.Count(shown, "zconsole run"), shown)
		require.Contains(t, shown, "restore_item.py PATH --at MOMENT", shown)

		form := regexp.MustCompile(`(?m)^  zodbrepl (export .*)`).FindStringSubmatch(shown)[1]
		rows := regexp.MustCompile(`(?m)^(/Plone/\w+) .*\n(?:  .*\n)+?  moment (.*)`).FindAllStringSubmatch(shown, -1)
		require.Len(t, rows, 3, shown)
		for _, row := range rows {
			filled := strings.NewReplacer("PATH", row[1], "MOMENT", row[2], "FILE", t.TempDir()+"/a.zexp")
			require.Contains(t, s.run(0, filled.Replace(form)), row[1])
		}
	}
}

func TestAnItemThatIsBackIsNotOfferedAgain(t *testing.T) {
	s, before, _ := newPloneSite(t)
	s.store(append(newsFolder(newsCopyOID, newsCopyTreeOID, storyCopyOID),
		graphtest.SmallTree(ploneTreeOID, "news", newsCopyOID, "welcome", pageOID))...)

	for _, line := range []string{"ls /Plone --deleted", "ls /Plone --since " + before.String()} {
		shown := merged(t, line)
		require.NotRegexp(t, "restore_item|export --path /Plone/news", shown)
		require.Contains(t, shown, "\n  oid 0x10\n")
		require.Contains(t, shown, "export --path /Plone/plain --at", "it does not refer to its container")
		require.NotContains(t, shown, "--cut-parents")
	}
	require.Regexp(t, "/Plone/news .*\n  removed at .*, and restored since", s.run(0, "ls /Plone --deleted"))
	require.Contains(t, s.run(0, "find story"), "1 current, 0 deleted")
	require.NotRegexp(t, "an earlier object|restore_item", merged(t, "export /Plone/news --dry-run"))
}
