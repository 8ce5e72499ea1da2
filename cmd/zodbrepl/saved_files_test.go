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

func TestSavedConfigurationWithAnErrorDoesNotLoseItsKey(t *testing.T) {
	s := newOffsite(t, "directory")
	s.run(0, "backup A -r repo")
	for _, content := range []string{"\ufeffkey: k\nwrong", inUTF16("key: k\nwrong"), "\u00a0key: k", "\tkey: k",
		"# comment\rkey: k\rwrong", "Key: k"} {
		saveConfig(t, content)
		require.Contains(t, s.run(2, "ship -r repo --target TARGET"), "whether the targets are to be encrypted")
	}
}

func TestSavedConfigurationWithAWrongCharacterIsRefused(t *testing.T) {
	inEmptyDirectory(t)
	for line, want := range map[string]string{
		"# Gr\xf6\xdfe":           ": yaml: invalid",
		"keep-within:\u00a014d":   ": yaml: line ",
		"keep:\n\u00a0within: 1d": ":2:1: keep needs a rule",
		"\u200bcodec: zstd":       `:2:1: there is no setting \u200bcodec`,
		"```yaml":                 ": yaml: line 2:",
	} {
		saveConfig(t, "# harmless\u00a0here\n"+line+"\ndata: /d\nrepository: /r\n")
		require.Contains(t, said(t, 2, "config check"), "z.yaml"+want)
	}
}
