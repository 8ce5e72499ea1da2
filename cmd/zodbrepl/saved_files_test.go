package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func inUTF16(ascii string) string {
	return "\xff\xfe" + strings.Join(strings.Split(ascii, ""), "\x00") + "\x00"
}

func saveConfig(t *testing.T, content string) {
	require.NoError(t, os.WriteFile("z.yaml", []byte(content), 0o600))
	t.Setenv("ZODBREPL_CONFIG", "z.yaml")
}

func TestSavedConfigurationWithoutADatabaseIsNamedAsTheCause(t *testing.T) {
	inEmptyDirectory(t)
	for content, want := range map[string]string{"": "is empty", "\ufeff\r\n": "is empty", "---\n": "is empty",
		"# data: /d\n": "has only comments", "data: /d\n": "has settings, but no database"} {
		saveConfig(t, content)
		for line, code := range map[string]int{"backup": 2, "backup --storage main": 2, "status": 2, "check": 3,
			"serve": 2, "inspect": 2, "config check": 0} {
			require.Contains(t, said(t, code, line), "z.yaml "+want, line)
		}
		require.NotContains(t, said(t, 2, "backup -r repo"), "z.yaml")
	}
}

func TestSavedConfigurationHasItsWrongCharacterNamed(t *testing.T) {
	inEmptyDirectory(t)
	for line, want := range map[string]string{
		"# Gr\xf6\xdfe":           "2:5: the file is not in UTF-8",
		"# é\x1a":                 "2:4: the line has the control character U+001A",
		"keep-within:\u00a014d":   "2:13: the line has a no-break space (U+00A0)",
		"keep:\n\u00a0within: 1d": "3:1: the line has a no-break space",
		"\u200bcodec: zstd":       "2:1: the line has an invisible character (U+200B)",
		"```yaml":                 "2:1: the line is a code fence",
		"codex: zstd":             "2:1: there is no setting codex",
	} {
		saveConfig(t, "# harmless\u00a0here\n"+line+"\ndata: /d\nrepository: /r\n")
		require.Contains(t, said(t, 2, "config check"), "z.yaml:"+want)
	}
	for _, path := range []string{"/d\u00a0", "/d\u00a0# comment"} {
		saveConfig(t, "repository: /r\ndata: "+path)
		require.Contains(t, said(t, 0, "config check"), "line 2: data of main: a no-break space (U+00A0)")
	}
}

func TestSavedConfigurationWithAnErrorDoesNotLoseItsKey(t *testing.T) {
	s := newOffsite(t, "directory")
	s.run(0, "backup A -r repo")
	for _, content := range []string{"\ufeffkey: k\nwrong", inUTF16("key: k\nwrong"), "\u00a0key: k", "\tkey: k",
		"# comment\rkey: k\rwrong", "Key: k"} {
		saveConfig(t, content)
		require.Contains(t, s.run(2, "ship -r repo --target TARGET"), "whether the targets are to be encrypted")
	}
}
