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

func TestAFolderHasTheMembersThatItListsAndKeepsInADict(t *testing.T) {
	s := newSite(t)
	s.commit("", item(news, "_objects", tuple{dict{"id", "page"}}, "_mapping", dict{"page", page}))
	l := s.list("/Plone/news", onlyFile)
	require.Equal(t, []string{"page"}, namesOf(l.Items))
	require.Empty(t, l.Warnings)
	require.Equal(t, page, s.list("/Plone/news/page", at(s.G.LastTID())).OID)
}

func TestAContainerOfAnUnknownLayoutDoesNotLookEmpty(t *testing.T) {
	const held, inner, one, path = free, free + 1, free + 2, "/Plone/news/page"
	const there = "to look there, give the path " + path + "/_shelf"
	content := order(one, "one")
	for name, test := range map[string]struct {
		attributes dict
		records    []fixtures.Record
		next       string // "": it has no unlisted item
	}{
		"nested BTrees": {dict{"_shelf", held},
			[]fixtures.Record{smallTree(held, 7, inner), smallTree(inner, "one", one), content}, there},
		"a helper object": {dict{"_shelf", held},
			[]fixtures.Record{item(held, "rows", inner), persistentList(inner, one), content}, there},
		"a plain dict": {dict{"_shelf", dict{"one", one}}, []fixtures.Record{content}, "show prints their oids"},
		"objects of Zope": {dict{"_shelf", held},
			[]fixtures.Record{mapping(held, "one", one), item(one, "id", "one", "_owner", nil)}, there},
		"a count": {dict{"_shelf", held, "_count", inner},
			[]fixtures.Record{smallTree(held, 1, one), item(inner), item(one)}, there},

		"an index of the members": {dict{"_shelf", held, "_tree", inner},
			[]fixtures.Record{smallTree(held, 7, one), smallTree(inner, "one", one), content}, ""},
		"a link": {dict{"_shelf", pdf}, nil, ""},
		"items of another folder": {dict{"_shelf", held},
			[]fixtures.Record{persistentList(held, one), item(one, "portal_type", "Order", "__parent__", plone)}, ""},
		"files": {dict{"_shelf", held}, []fixtures.Record{persistentList(held, pdfFile)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.commit("", append(test.records, item(page, test.attributes...))...)

			ofFolder, err := Measure(t.Context(), s.ask("/Plone", onlyFile), ByPath, 9)
			require.NoError(t, err)
			ofItself, err := Measure(t.Context(), s.ask(path, onlyFile), ByPath, 9)
			require.NoError(t, err)
			_, dumped, err := s.dump("/Plone", "", onlyFile)
			require.NoError(t, err)
			_, _, dumpedAlone := s.dump(path, "", onlyFile)
			_, followed := Show(t.Context(), s.ask(path+"/two", onlyFile))
			_, removed := s.removed("/Plone", onlyFile)

			for command, said := range map[string]any{
				"ls": s.list(path, onlyFile).Warnings, "du": ofFolder.Warnings, "du of it": ofItself.Warnings,
				"dump": dumped.Warnings, "dump of it": dumpedAlone, "a path": followed,
				"ls --deleted": removed.Warnings,
			} {
				if test.next == "" {
					require.NotContains(t, fmt.Sprint(said), "unknown layout", command)
					continue
				}
				require.Contains(t, fmt.Sprint(said),
					path+" has an unknown layout: items in its attribute _shelf are not listed; "+test.next, command)
			}
			if test.next == there {
				require.Equal(t, held, s.list(path+"/_shelf", onlyFile).OID)
			}
		})
	}
}
