package browse_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/diskusage"
)

func order(id OID, name string) fixtures.Record {
	return Item(id, "id", name, "portal_type", "Order", "text", Dict{"_raw_holder", PageText})
}

func namesOf(items []browse.Item) (names []string) {
	for _, item := range items {
		names = append(names, item.Name)
	}
	return names
}

func TestAHashedFolderHasItsMembersInEveryCommand(t *testing.T) {
	const top, year, month, left, right, emptied = Free, Free + 1, Free + 2, Free + 3, Free + 4, Free + 5
	const plain, shallow, deep, gone, last = Free + 6, Free + 7, Free + 8, Free + 9, Free + 10
	s := NewSite(t)
	s.Store("anna", Item(News, "_htree", top), SmallTree(top, "2023", emptied, "2024", year, "plain", plain),
		Tree(year, left, "2024-1", right), Bucket(left, "03", month), Bucket(right, "2024-1", shallow),
		SmallTree(month, "2024-03-1", deep, "2024-03-2", gone), SmallTree(emptied, "2023-9", last),
		order(plain, "plain"), order(shallow, "2024-1"), order(deep, "2024-03-1"), order(gone, "2024-03-2"),
		order(last, "2023-9"))
	s.Store("ben", SmallTree(month, "2024-03-1", deep))
	s.Store("carl", Object(emptied, "BTrees.OOBTree\nOOBTree", nil))
	s.Store("dora", order(deep, "2024-03-1"))

	l := s.List("/Plone/news", OnlyFile)
	require.ElementsMatch(t, []string{"plain", "2024-1", "2024-03-1"}, namesOf(l.Items))
	require.Empty(t, l.Warnings)
	require.Equal(t, "carl", editorOf(s, "/Plone"), "a level is a part of the folder, and a member is not")
	u, err := diskusage.Measure(t.Context(), s.Ask("/Plone/news", OnlyFile), diskusage.ByPath, 9)
	require.NoError(t, err)
	require.Len(t, u.Groups, 3)
	for _, item := range l.Items {
		require.Equal(t, item.OID, s.List(item.Path, OnlyFile).OID)
		require.Contains(t, fmt.Sprint(u.Groups), item.Path+" ")
	}

	files, _, err := s.Dump("/Plone/news", "", OnlyFile)
	require.NoError(t, err)
	require.Len(t, files, 3)
	require.Contains(t, files, "out/2024-03-1")

	rows, _ := s.Removed("/Plone")
	require.Subset(t, rows, []string{`/Plone/news/2024-03-2 by "ben" moved false`,
		`/Plone/news/2023-9 by "carl" moved false`})
	require.Len(t, rows, 4, "and the two members that the folder had in _tree")
	require.Equal(t, gone, s.List("/Plone/news/2024-03-2", OnlyFile).OID)

	_, err = browse.Show(t.Context(), s.Ask("/Plone/news/2024", OnlyFile))
	require.ErrorContains(t, err, `the nearest names in /Plone/news are "2024-1"`)
}

func TestAFolderHasTheMembersThatItListsAndKeepsInADict(t *testing.T) {
	s := NewSite(t)
	s.Store("", Item(News, "_objects", Tuple{Dict{"id", "page"}}, "_mapping", Dict{"page", Page}))
	l := s.List("/Plone/news", OnlyFile)
	require.Equal(t, []string{"page"}, namesOf(l.Items))
	require.Empty(t, l.Warnings)
	require.Equal(t, Page, s.List("/Plone/news/page", At(s.G.LastTID())).OID)
}

func TestAContainerOfAnUnknownLayoutDoesNotLookEmpty(t *testing.T) {
	const held, inner, one, path = Free, Free + 1, Free + 2, "/Plone/news/page"
	const there = "to look there, give the path " + path + "/_shelf"
	content := order(one, "one")
	for name, test := range map[string]struct {
		attributes Dict
		records    []fixtures.Record
		next       string // "": it has no unlisted item
	}{
		"nested BTrees": {Dict{"_shelf", held},
			[]fixtures.Record{SmallTree(held, 7, inner), SmallTree(inner, "one", one), content}, there},
		"a helper object": {Dict{"_shelf", held},
			[]fixtures.Record{Item(held, "rows", inner), persistentList(inner, one), content}, there},
		"a plain dict": {Dict{"_shelf", Dict{"one", one}}, []fixtures.Record{content}, "show prints their oids"},
		"objects of Zope": {Dict{"_shelf", held},
			[]fixtures.Record{Mapping(held, "one", one), Item(one, "id", "one", "_owner", nil)}, there},
		"a count": {Dict{"_shelf", held, "_count", inner},
			[]fixtures.Record{SmallTree(held, 1, one), Item(inner), Item(one)}, there},

		"an index of the members": {Dict{"_shelf", held, "_tree", inner},
			[]fixtures.Record{SmallTree(held, 7, one), SmallTree(inner, "one", one), content}, ""},
		"a link": {Dict{"_shelf", PDF}, nil, ""},
		"items of another folder": {Dict{"_shelf", held},
			[]fixtures.Record{persistentList(held, one), Item(one, "portal_type", "Order", "__parent__", Plone)}, ""},
		"files": {Dict{"_shelf", held}, []fixtures.Record{persistentList(held, PDFFile)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			s.Store("", append(test.records, Item(Page, test.attributes...))...)

			ofFolder, err := diskusage.Measure(t.Context(), s.Ask("/Plone", OnlyFile), diskusage.ByPath, 9)
			require.NoError(t, err)
			ofItself, err := diskusage.Measure(t.Context(), s.Ask(path, OnlyFile), diskusage.ByPath, 9)
			require.NoError(t, err)
			_, dumped, err := s.Dump("/Plone", "", OnlyFile)
			require.NoError(t, err)
			_, _, dumpedAlone := s.Dump(path, "", OnlyFile)
			_, followed := browse.Show(t.Context(), s.Ask(path+"/two", OnlyFile))
			_, removed := s.Removed("/Plone", OnlyFile)

			for command, said := range map[string]any{
				"ls": s.List(path, OnlyFile).Warnings, "du": ofFolder.Warnings, "du of it": ofItself.Warnings,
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
				require.Equal(t, held, s.List(path+"/_shelf", OnlyFile).OID)
			}
		})
	}
}
