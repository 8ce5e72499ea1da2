package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStrayWordsAreGivenToTheirOption(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("Data.fs", nil, 0o600))
	refusal := func(line string) string {
		var out strings.Builder
		require.Equal(t, 2, run(strings.Fields("zodbrepl "+line), &out, &out), line)
		return out.String()
	}
	for _, want := range []string{
		"export --path /Plone/news --at 'yesterday 14:00' -o t.zexp",
		"export -r repo --path '/Plone/Übung 世界' --at '2026-12-27 08:54 CET' -o t.zexp",
		"backup -v --name 'before upgrade'",
		"prune -r repo --drop-name 'before the upgrade'",
		"recover -r repo -o x.fs --at '2026-12-27 08:54'",
		"inspect --from 'yesterday 14:00' --to 'today 9:00' Missing.fs",
		"inspect --from 'yesterday 14:00' --records Data.fs",
	} {
		typed := strings.ReplaceAll(want, "'", "")
		require.Contains(t, refusal(typed), "a value with spaces needs quotes: zodbrepl "+want+"\n")
	}
	for typed, want := range map[string]string{
		"backup --name upgrade Data.fs":                "backup --name upgrade --data Data.fs",
		"recover --at=yesterday 14:00 -o x.fs":         "recover '--at=yesterday 14:00' -o x.fs",
		"inspect --from today Data.fs --to today 9:00": "inspect --from today --to 'today 9:00' Data.fs",
		"watch --from repo Standby.fs":                 "watch --from repo --data Standby.fs",
	} {
		require.Contains(t, refusal(typed), ": zodbrepl "+want+"\n")
	}
}
