package auditstate

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

// A crash leaves each record under one of two names. The bits of renamed stand for the records.
func TestAdoptContinuesFromEveryStateThatACrashLeaves(t *testing.T) {
	records := []string{"one.json", "one.cache", "two.json"}
	for renamed := range 1 << len(records) {
		repo := backend.Dir(t.TempDir())
		file := func(host, record string) string { return repo.Path(Dir + "/" + prefixOf(host) + record) }
		require.NoError(t, os.Mkdir(repo.Path(Dir), 0o700))
		want := map[string]string{
			file("third", "one.json"): "third", file("old", "both.json"): "stale", file("new", "both.json"): "current",
		}
		for path, text := range want {
			require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		}
		for i, record := range records {
			host := []string{"old", "new"}[renamed>>i&1]
			require.NoError(t, os.WriteFile(file(host, record), []byte(record), 0o600))
			want[file("new", record)] = record
		}
		require.NoError(t, Adopt(t.Context(), repo, "old", "new"))
		for path, text := range want {
			got, err := os.ReadFile(path)
			require.NoError(t, err, "state %03b", renamed)
			require.Equal(t, text, string(got), "state %03b", renamed)
		}
	}
}
