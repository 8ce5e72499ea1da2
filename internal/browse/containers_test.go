package browse

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
)

func order(id oid, name string) fixtures.Record {
	return item(id, "id", name, "portal_type", "Order", "text", dict{"_raw_holder", pageText})
}

func namesOf(items []Item) (names []string) {
	for _, item := range items {
		names = append(names, item.Name)
	}
	return names
}

func TestAHashedFolderHasItsMembersInEveryCommand(t *testing.T) {
	const top, year, month, left, right, emptied = free, free + 1, free + 2, free + 3, free + 4, free + 5
	const plain, shallow, deep, gone, last = free + 6, free + 7, free + 8, free + 9, free + 10
	s := newSite(t)
	s.commit("anna", item(news, "_htree", top), smallTree(top, "2023", emptied, "2024", year, "plain", plain),
		tree(year, left, "2024-1", right), bucket(left, "03", month), bucket(right, "2024-1", shallow),
		smallTree(month, "2024-03-1", deep, "2024-03-2", gone), smallTree(emptied, "2023-9", last),
		order(plain, "plain"), order(shallow, "2024-1"), order(deep, "2024-03-1"), order(gone, "2024-03-2"),
		order(last, "2023-9"))
	s.commit("ben", smallTree(month, "2024-03-1", deep))
	s.commit("carl", object(emptied, "BTrees.OOBTree\nOOBTree", nil))
	s.commit("dora", order(deep, "2024-03-1"))

	l := s.list("/Plone/news", onlyFile)
	require.ElementsMatch(t, []string{"plain", "2024-1", "2024-03-1"}, namesOf(l.Items))
	require.Empty(t, l.Warnings)
	require.Equal(t, "carl", s.editor("/Plone"), "a level is a part of the folder, and a member is not")
	u, err := Measure(t.Context(), s.ask("/Plone/news", onlyFile), ByPath, 9)
	require.NoError(t, err)
	require.Len(t, u.Groups, 3)
	for _, item := range l.Items {
		require.Equal(t, item.OID, s.list(item.Path, onlyFile).OID)
		require.Contains(t, fmt.Sprint(u.Groups), item.Path+" ")
	}

	files, _, err := s.dump("/Plone/news", "", onlyFile)
	require.NoError(t, err)
	require.Len(t, files, 3)
	require.Contains(t, files, "out/2024-03-1")

	rows, _ := s.removed("/Plone")
	require.Subset(t, rows, []string{`/Plone/news/2024-03-2 by "ben" moved false`,
		`/Plone/news/2023-9 by "carl" moved false`})
	require.Len(t, rows, 4, "and the two members that the folder had in _tree")
	require.Equal(t, gone, s.list("/Plone/news/2024-03-2", onlyFile).OID)

	_, err = Show(t.Context(), s.ask("/Plone/news/2024", onlyFile))
	require.ErrorContains(t, err, `the nearest names in /Plone/news are "2024-1"`)
}
