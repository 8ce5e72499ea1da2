//go:build interop

package export

import (
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/scripts/interop/built"
)

func TestFindListsTheItemsThatPloneHas(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	t.Parallel()
	site := built.PloneSite(t, root)
	data, answers := "--data="+site+"/Data.fs", answersOf(t, site)

	for _, text := range []string{"ARTICLE 1", "1 article", "phöto-", ".pdf", "section"} {
		words := strings.Fields(strings.ReplaceAll(strings.ToLower(text), "ö", "o"))
		var want, got []string
		for _, a := range answers {
			names := strings.ToLower(path.Base(a.Path) + "\n" + a.Title)
			if !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(names, word) }) {
				want = append(want, strings.Join([]string{a.Path, a.Type, a.Title, "Volto " + a.Editor}, "|"))
			}
		}

		found := ask[inventory.Matches](t, "find", text, "/Volto", data)
		for _, m := range found.Items {
			if !m.IsDeleted && strings.HasPrefix(m.Path, "/Volto/section-") {
				editor := found.Logins.Replace(m.LastChange.User)
				got = append(got, strings.Join([]string{m.Path, m.Type, m.Title, editor}, "|"))
			}
		}
		require.NotEmpty(t, want)
		assert.ElementsMatch(t, want, got, text)
	}

	// The command of a file writes the bytes that Plone has, and that of the deleted one works too.
	reports := ask[inventory.Matches](t, "find", "report-4", "/Volto", data).Items
	deleted := reports[len(reports)-1]
	require.Equal(t, "/Volto/section-2/report-4.pdf", deleted.Path)
	require.True(t, deleted.IsDeleted)
	for _, m := range reports {
		out := t.TempDir()
		run(t, "sh", "-c", `cd "$1" && "$0"`+strings.TrimPrefix(m.Command, "zodbrepl"), binary, out)
		file := filesOf(t, out)[fmt.Sprintf("report-4-%x.pdf", uint64(m.OID))]
		require.NotEmpty(t, file, m.Command)
		if !m.IsDeleted {
			i := slices.IndexFunc(answers, func(a answer) bool { return a.Path == m.Path })
			assert.Equal(t, answers[i].SHA256, fmt.Sprintf("%x", sha256.Sum256(file)), m.Path)
		}
	}

	const page = "/Volto/section-0/article-3"
	attributes := ask[browse.Object](t, "show", page, data).Attributes
	i := slices.IndexFunc(attributes, func(a browse.Attribute) bool { return a.Name == "_plone.uuid" })
	link := "https://example.com/resolveuid/" + strings.Trim(attributes[i].Value, `"`)
	byLink := ask[inventory.Matches](t, "find", link, data).Items
	require.Len(t, byLink, 1)
	assert.Equal(t, page, byLink[0].Path)
}
