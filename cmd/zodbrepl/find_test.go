package main

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/restoretest"
)

func TestTheCommandsThatFindPrintsGetTheirItems(t *testing.T) {
	const hostile = "$(touch x) '\x1b[2J\n\u202e"
	const folder, tree, page, text, upload filestorage.OID = 10, 11, 12, 13, 14
	s := newContentSite(t, "directory")
	pageWith := func(more ...any) []any {
		return append(more, "portal_type", "Document", "title", "Été "+hostile,
			"text", graphtest.Dict{"_raw_holder", text})
	}
	s.store(graphtest.Mapping(0, "docs", docsOID, hostile, folder),
		graphtest.Item(folder, "title", "été", "_tree", tree),
		graphtest.SmallTree(tree, "ete.pdf", fileOID, "p", page),
		graphtest.SmallTree(docsOID, "page", pageOID), graphtest.Item(text, "value", "<p>text</p>"),
		graphtest.Item(page, pageWith()...), graphtest.Item(pageOID, pageWith("_more", upload)...),
		graphtest.Item(upload, "filename", hostile+"scan.txt", "contentType", "text/plain", "size", 4, "data", "scan"))
	s.store(graphtest.Mapping(0, "docs", docsOID))
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")

	shown := s.run(0, "find ETE") + s.run(0, "find SCAN.txt /docs")
	require.NotRegexp(t, "\x1b|\u202e", shown)
	require.Regexp(t, `(?s)\n/docs/page \(Document .*the search goes on.*/ete.pdf \(Item\)\n  changed at .*\n`+
		`  deleted with /.* by editor.*\n4 items found: 1 current, 3 deleted\n`, merged(t, "find ETE"))

	require.Equal(t, 1, strings.Count(s.run(0, "find ETE"), "zodbrepl dump "), "each kind of command is printed once")

	commands := s.jsonCommands("find ETE", "find SCAN.txt /docs")
	out, err := exec.Command("sh", "-ec", "cd out\n"+strings.Join(commands, "\n")).CombinedOutput()
	require.NoError(t, err, "%s", out)
	var written []string
	for _, name := range restoretest.FileNames(t, "out") {
		content := string(s.read("out/" + name))
		if strings.HasSuffix(name, ".zexp") {
			content = content[:4]
		}
		written = append(written, content)
	}
	require.ElementsMatch(t, []string{"<p>text</p>", "scan", string(restoretest.BlobContent(s.file)), "ZEXP", "ZEXP"},
		written)

	document := []byte(s.run(0, "find ete --json --since "+s.g.LastTID().String()))
	require.NoError(t, checkJSON("find", document))
	var m inventory.Matches
	require.NoError(t, json.Unmarshal(document, &m))
	require.Len(t, m.Items, 1)
	require.Equal(t, commands[0], m.Items[0].Command)

	earlier := s.g.LastTID().String()
	s.store(graphtest.Item(pageOID))
	require.Regexp(t, "zodbrepl dump --path /docs/page --at "+earlier, s.run(0, "find ete /docs --at "+earlier))
}

// jsonCommands returns the zodbrepl commands of the rows that some command lines print with --json.
func (s *contentSite) jsonCommands(lines ...string) (commands []string) {
	pattern := regexp.MustCompile(`"zodbrepl (\\.|[^"])*"`)
	for _, line := range lines {
		for _, quoted := range pattern.FindAllString(s.run(0, line+" --json"), -1) {
			var command string
			require.NoError(s.t, json.Unmarshal([]byte(quoted), &command))
			commands = append(commands, command)
		}
	}
	return commands
}

// merged returns both outputs of a command in the order in which it has written them.
func merged(t *testing.T, line string) string {
	out, err := exec.Command("zodbrepl", strings.Fields(line)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

func TestLsDeletedPrintsARemovalBeforeItReadsAnEarlierChain(t *testing.T) {
	s := newContentSite(t, "directory")
	s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.store(graphtest.SmallTree(docsOID))

	require.Regexp(t, `(?s)\n/docs/page .*reading the chain.*\n/docs/a.pdf .*\n2 removals found\nto export`,
		merged(t, "ls --deleted"))
}

func TestFindExplainsATextThatCannotMatch(t *testing.T) {
	s := newContentSite(t, "directory")
	require.Contains(t, s.run(0, "find *.pdf"), "0 items found\nnote: the text has no wildcards")
	require.Contains(t, s.run(0, "find docs/a.pdf"), "not with paths")
	require.NotContains(t, s.run(0, "find missing.pdf"), "note: the text")
	require.Contains(t, s.run(0, "find acme.shop"), "give --class")
	require.Contains(t, s.run(0, "find mueller"), "give muller, not mueller")
	require.Contains(t, s.run(0, "find resolveuid/"+strings.Repeat("a", 31)), "32 digits, and this one has 31")
	require.Contains(t, hintForText("lease 2025"), "try fewer words")
	require.Empty(t, hintForText(strings.Repeat("a", 32)+"-pt-br"))
	require.Contains(t, s.run(1, "find annual report"), "a text with spaces needs quotes")
	require.Contains(t, s.run(2, "find /docs page"), "TEXT comes before PATH")

	for _, arguments := range [][]string{nil, {""}, {" \u00a0", "/docs"}, {"\u0301"}} {
		var stderr bytes.Buffer
		require.Equal(t, 2, run(append([]string{"zodbrepl", "find"}, arguments...), &bytes.Buffer{}, &stderr))
		require.Contains(t, stderr.String(), "TEXT is missing or empty")
	}
}
