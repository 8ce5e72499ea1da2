package main

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
)

func TestTheChangesOfAPeriodHaveCommandsThatWork(t *testing.T) {
	const added, name = filestorage.OID(10), "$(touch x) '\x1b[2J"
	s := newContentSite(t, "directory")
	first := s.g.LastTID().String()
	s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	edit := s.store(graphtest.Item(pageOID, "title", "Second")).String()
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")
	s.store(graphtest.SmallTree(docsOID, name, added, "page", pageOID), graphtest.Item(added, "title", name))

	text := s.run(0, "ls --since "+first)
	require.NotContains(t, text, "\x1b")
	require.Regexp(t, `(?s)changes from .*\n  created by .*\n/docs/a.pdf .*\n  deleted by .*`+
		`\n/docs/page \(Item "Second"\)\n  changed by .*: title\n3 items changed \(not counting comments`, text)

	commands := itemCommands(text)
	require.Len(t, commands, 3)
	out, err := exec.Command("sh", "-ec", "cd out\n"+strings.Join(commands, "\n")).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, restoretest.FileNames(t, "out"), "a.pdf-2.zexp")
	require.Contains(t, string(out), "A title", "the value before the pack")

	for line, want := range map[string]int{"": 3, "/docs/a.pdf": 1, "--at " + edit: 2, "/docs/a.pdf --at " + edit: 1,
		"-r repo": 2} {
		document := []byte(s.run(0, "ls --json --since "+first+" "+line))
		document = document[bytes.IndexByte(document, '{'):]
		require.NoError(t, checkJSON("ls", document), line)
		var l lsDocument
		require.NoError(t, json.Unmarshal(document, &l))
		require.Len(t, l.Changed, want, line)
		require.Len(t, l.Changed[0].Commands, 1, line)
	}
	require.Contains(t, s.run(1, "ls --since "+first+" -f "+s.data), "the list is complete only from there")
	require.Regexp(t, "show --path /docs/page .* --at "+edit, s.run(0, "ls --since "+first+" --at "+edit))

	last := s.g.LastTID().String()
	s.store(graphtest.SmallTree(docsOID, "b", added, "c", pageOID), graphtest.Item(pageOID, "title", "Third"))
	require.Regexp(t, `\n  changed by .*: title\n  moved from /docs/page by `, s.run(0, "ls --since "+last))
}

func TestAMistakenCommandLineAboutContentIsRefused(t *testing.T) {
	s := newContentSite(t, "directory")
	require.Contains(t, s.run(2, "dump /docs/page page.html"), "dump takes [PATH]")
}

func TestAPeriodWithoutTransactionsHasAClearAnswer(t *testing.T) {
	s := newContentSite(t, "directory")
	first := s.g.LastTID().String()
	last := s.store(graphtest.Item(pageOID, "title", "Second")).String()

	require.Contains(t, s.run(0, "ls --json --since "+last), `"changed_items": []`)
	require.NotContains(t, s.run(0, "ls --json"), "changed_items")
	require.Regexp(t, "has no transaction after .*\n0 items changed", s.run(0, "ls --since "+last))
	require.Contains(t, s.run(0, "ls --since now"), " changed (not counting")
	require.Contains(t, s.run(0, "ls --since yesterday"), "  created by ")
	require.Contains(t, s.run(0, "ls --since before:"+last), "1 item changed")
	require.Contains(t, s.run(2, "ls --since 2999-01-01"), "future")
	require.Contains(t, s.run(2, "ls --since "+last+" --at "+first), "is after --at")
}
