package legacy_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/repo/legacy"
)

func TestOldKeysAreAdded(t *testing.T) {
	for _, c := range []struct{ name, document, today, want string }{
		{"before the last key, with every digit", "inspect end",
			`{"type":"end","in_flight_bytes":9007199254740993,"z":1}`,
			`{"type":"end","in_flight_bytes":9007199254740993,"in_flight":9007199254740993,"z":1}`},
		{"not to a document of a later release", "wait", `{"position":1}`, `{"position":1}`},
		{"to each object of a list", "ship", `[{"shipped_increments":["a.fsz","b.deltafs.zst"]},{"standbys":[]}]`,
			`[{"increments":["a","b"],"shipped_increments":["a.fsz","b.deltafs.zst"]},{"standbys":[]}]`},
		{"not to an empty list", "ship", `[]`, `[]`},
		{"a renamed object has only its old keys", "promote", `{"last_known":{"position":4,"created_at":"x"}}`,
			`{"unapplied":0,"newest":{"created":"x"},"last_known":{"position":4,"created_at":"x"}}`},
		{"from an inner object and from the document", "list",
			`{"lineage":"l","chains":[{"increments":[{"entry":{"epoch":2}},{"start":0}]}]}`,
			`{"lineage":"l","chains":[{"lineage":"l","increments":[{"manifest":true,"epoch":2,"entry":{"epoch":2}},` +
				`{"manifest":false,"epoch":0,"start":0}]}]}`},
		{"an object of today's members", "rejoin", `{"applied":{"position":70000,"end_hash":"h"}}`,
			`{"applied":{"position":70000,"tail":{"size":65536,"sha256":"h"},"end_hash":"h"}}`},
		{"a time for a tid, and none for no tid", "rejoin",
			`{"newest":{"last_tid":"0000000100000000"},"common":{"last_tid":"0000000000000000"}}`,
			`{"newest":{"last_time":"1900-01-01T00:01:00Z","last_tid":"0000000100000000"},` +
				`"common":{"last_tid":"0000000000000000"}}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.want, string(legacy.AddResultKeys(c.document, []byte(c.today))))
		})
	}
}

func FuzzOldKeysKeepAnyText(f *testing.F) {
	for _, text := range []string{"", `\`, `\"`, `","data":"`, `":{[,`, "]}\n\x00\xff"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		encoded, err := json.Marshal(map[string]any{"data": text, "other": []any{text, map[string]any{"x": text}}})
		require.NoError(t, err)
		var want, got map[string]any
		require.NoError(t, json.Unmarshal(encoded, &want))
		require.NoError(t, json.Unmarshal(legacy.AddResultKeys("index", encoded), &got))
		want["file"], want["index"] = want["data"], want["data"].(string)+".index"
		require.Equal(t, want, got)
	})
}
