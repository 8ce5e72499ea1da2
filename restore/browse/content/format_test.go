package content

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

func TestAValueIsShownMuchAsPythonShowsIt(t *testing.T) {
	cycle := &pickle.Object{Class: "list"}
	cycle.Elements = []any{cycle}
	for want, value := range map[string]any{
		`(None, True, "a\n")`: pickle.Tuple{nil, true, "a\n"},
		`{"a": 1, "b": 2.5}`:  &pickle.Object{Class: "dict", Items: []any{"a", int64(1), "b", 2.5}},
		`["a", ...]`:          &pickle.Object{Class: "list", Elements: []any{"a"}, Dropped: 1},
		`[...]`:               cycle,
		`Decimal("1.5")`:      &pickle.Object{Class: "decimal.Decimal", Args: pickle.Tuple{"1.5"}},
		`2024-03-01`:          &pickle.Object{Class: "datetime.date", Args: pickle.Tuple{"\x07\xe8\x03\x01"}},
	} {
		require.Equal(t, want, Format(graph.Value{V: value}, nil))
	}
	require.Less(t, len(Format(graph.Value{V: make(pickle.Tuple, maxFormatted)}, nil)), 2*maxFormatted)
}
