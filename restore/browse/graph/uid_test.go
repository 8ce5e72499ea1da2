package graph_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/browse/graph"
)

func TestAUIDIsReadFromEachFormThatPeopleHave(t *testing.T) {
	const uid = "0123456789abcdef0123456789abcdef"
	for _, text := range []string{uid, " " + strings.ToUpper(uid), "01234567-89ab-cdef-0123-456789ABCDEF",
		"resolveuid/" + uid, "../../resolveuid/" + uid + "/", "/Plone/@@resolveuid/" + uid + "#top",
		"/Plone/%40%40resolveuid/" + uid + "?a=/b", "https://example.com/++api++/resolveuid/" + uid,
		"https://example.com/resolveuid/" + uid + "/@@images/image/large", "@@redirect-to-uuid/" + uid,
		`<a href="../resolveuid/` + uid + `">`, `<a class="x" href="resolveuid/` + uid + `">a text?</a>`,
		`<img src='../resolveuid/` + uid + `/@@images/image'>`} {
		got, ok := graph.ParseUID(text)
		require.Equal(t, []any{uid, true}, []any{got, ok}, text)
	}

	got, _ := graph.ParseUID("resolveuid/Migrated%20-7/view")
	require.Equal(t, "Migrated -7", got)

	for text, want := range map[string]string{
		uid + "-en":                               uid + "-en",
		"../resolveuid/" + uid + "-pt-br":         uid + "-pt-br",
		"01234567-89ab-cdef-0123-456789ABCDEF-de": uid + "-de",
	} {
		got, _ := graph.ParseUID(text)
		require.Equal(t, want, got, text)
	}

	for _, text := range []string{"", uid[1:], uid + "0", uid + "-", uid + "-2", uid + "-report",
		uid + "-en.pdf", "/Plone/" + uid, uid[:16], "resolveuid",
		"/Plone/resolveuid/", "/Plone?came_from=resolveuid/" + uid, "https://resolveuid/news"} {
		_, ok := graph.ParseUID(text)
		require.False(t, ok, text)
	}
}
