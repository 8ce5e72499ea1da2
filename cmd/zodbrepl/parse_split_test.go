package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAValueThatIsSplitFromItsOptionIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"Data.fs", "14:00", "off"} { // what exists makes no difference
		require.NoError(t, os.WriteFile(name, nil, 0o600))
	}
	for typed, want := range map[string]string{
		"du -f Data.fs --since yesterday 14:00":            `"14:00" may belong to the value of --since`,
		"du -f Data.fs --since=yesterday 14:00":            `"14:00" may belong to the value of --since`,
		"export -r repo --at 2026-12-27 08:54 CET -o t":    `"08:54" may belong to the value of --at`,
		"find -f Data.fs --since 3 days ago":               `"days" may belong to the value of --since`,
		"recover -r repo -o x.fs --at 2026-12-27 08:54":    "needs quotes",
		"inspect --tail off":                               `--tail takes no value, got "off"`,
		"backup -f Data.fs -r repo --name before upgrade":  `backup takes no argument, got ["upgrade"]`,
		"prune -r repo --drop-name before the upgrade":     `prune takes no argument, got ["the" "upgrade"]`,
		"inspect --from yesterday 14:00 --records Data.fs": `inspect takes [FILE], got ["14:00" "Data.fs"]`,
		"check-fs Data.fs":                                 "a Data.fs follows -f",
		"watch --from repo Standby.fs":                     "put each value after its option",
	} {
		code, output := typedLine(typed)
		assert.Equal(t, 2, code, typed)
		assert.Contains(t, output, want, typed)
	}
}
