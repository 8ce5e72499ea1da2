package main

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/text/worddiff"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/browse/itemhistory"
)

func TestChangedWordsAreMarkedAndUsersTextStaysText(t *testing.T) {
	const foreign = "[-x-] {+y+} [...] \x1b[2J \u202e\n2026 by admin"
	s := newContentSite(t, "directory")
	s.store(graphtest.Item(pageOID, "title", "A title", "body", "a red car "+foreign, foreign, foreign))
	s.store(graphtest.Item(pageOID, "title", "", "body", "a blue car "+foreign+"\n"))

	text := s.run(0, "show /docs/page --history --diff")
	require.Contains(t, text, `
  body:
    | a [-red-]{+blue+} car \x5b-x-\x5d \x7b+y+\x7d \x5b...] \x1b[2J \xe2\x80\xae
    | 2026 by admin{+\n+}
  title: "A title" -> ""
`)
	require.NotRegexp(t, "\x1b|\u202e|\n2026 by", text)
	require.Equal(t, text, s.run(0, "show /docs/page --diff"))
	require.Contains(t, s.run(2, "show /docs/page --diff --referrers"), "cannot be used with --diff")

	for _, options := range []string{" --since 2999-01-01", ""} {
		text = s.run(0, "show /docs/page --diff --json"+options)
		require.NoError(t, checkJSON("show", []byte(text)))
	}
	var o itemhistory.Result
	require.NoError(t, json.Unmarshal([]byte(text), &o))
	require.Len(t, o.Revisions, 3)
	require.Contains(t, o.Revisions[0].Diff.Differences[1].Segments,
		worddiff.Segment{Kind: worddiff.Same, Text: " car " + foreign})

	t.Setenv("TERM", "xterm")
	for noColour, want := range map[string]string{"": "a \x1b[1;31m[-red-]\x1b[0m", "1": "a [-red-]"} {
		t.Setenv("NO_COLOR", noColour)
		tty, shown := terminal(t)
		require.Zero(t, run(strings.Fields("zodbrepl show /docs/page --diff -f "+s.data), tty, &bytes.Buffer{}))
		require.Contains(t, shown(), want)
	}
}

func TestTheCommandsOfALargeChangeWriteBothVersionsAcrossAPack(t *testing.T) {
	s := newContentSite(t, "directory")
	old, current := strings.Repeat("old ", 2000), strings.Repeat("new ", 2000)
	s.store(graphtest.Item(pageOID, "the text", old))
	s.store(graphtest.Item(pageOID, "the text", current), graphtest.SmallTree(docsOID, "renamed", pageOID))
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")

	commands := regexp.MustCompile(`(?m)^    zodbrepl dump .* -o (\S+).*`).
		FindAllStringSubmatch(s.run(0, "show /docs/renamed --diff"), 2)
	for i, want := range []string{old, current} {
		out, err := exec.Command("sh", "-ec", commands[i][0]).CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Equal(t, want, string(s.read(commands[i][1])))
	}
}

func TestAHistoryIsPrintedBeforeTheNextChainIsRead(t *testing.T) {
	s := newContentSite(t, "directory")
	require.NoError(t, s.g.Pack(s.store(graphtest.Item(pageOID, "title", "Second"))))
	s.run(0, "backup")
	live := s.store(graphtest.Item(pageOID, "title", "Third")).String()
	streamed := `(?s)` + live + `[^\n]*(title|\n  title).*reading the chain`

	tty, shown := terminal(t)
	require.Zero(t, run(strings.Fields("zodbrepl show /docs/page --history"), tty, tty))
	text := shown()
	require.Regexp(t, streamed, text)
	require.Equal(t, 1, strings.Count(text, "TRANSACTION"))

	var both bytes.Buffer
	require.Zero(t, run(strings.Fields("zodbrepl show /docs/page --diff"), &both, &both))
	require.Regexp(t, streamed, both.String())

	require.Regexp(t, `\nlast changed at .*\n\nTIME +TRANSACTION +BY +CHANGED\n.*title\n.*title.*\n.*\(created\)\n`,
		s.run(0, "show /docs/page --history"), "a script gets one table")
}
