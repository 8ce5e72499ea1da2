package browse

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

func (s *site) show(name string, change ...func(*Request)) Object {
	s.T.Helper()
	o, err := Show(s.T.Context(), s.ask(name, change...))
	require.NoError(s.T, err, name)
	require.NoError(s.T, o.Err(), name)
	return o
}

func (s *site) notShown(name string, change ...func(*Request)) error {
	s.T.Helper()
	_, err := Show(s.T.Context(), s.ask(name, change...))
	require.ErrorIs(s.T, err, timeline.ErrNotFound, name)
	return err
}

// collect backs up, and packs some objects away.
func (s *site) collect(garbage ...oid) {
	s.backup()
	var records []fixtures.Record
	for _, id := range garbage {
		records = append(records, fixtures.Record{OID: id})
	}
	s.commit("", append(records, mapping(0, "Application", application))...)
	s.pack()
}

func (s *site) removePage() filestorage.TID { return s.commit("", smallTree(newsTree, "a.pdf", pdf)) }

func TestADeletedItemIsFoundUnderTheLaterNamesOfItsFolders(t *testing.T) {
	const archive, archiveTree = free, free + 1
	s := newSite(t)
	removal := s.removePage()
	s.commit("", smallTree(ploneTree, "archive", archive), item(archive, "_tree", archiveTree),
		smallTree(archiveTree, "2025", news))
	s.commit("", smallTree(ploneTree, "attic", archive))

	for _, name := range []string{"/Plone/archive/2025/page", "/Plone/attic/2025/page", "oid 0x2/attic/2025/page"} {
		o := s.show(name)
		require.Equal(t, []any{page, "/Plone/news/page", removal}, []any{o.OID, o.Path, o.Removal.TID})
		require.Equal(t, []string{name + " is read as /Plone/news/page, the path that the item had then"}, o.Warnings)
	}

	s.collect(page, pageText)
	s.commit("", smallTree(ploneTree, "cellar", archive))
	s.commit("", smallTree(ploneTree))
	require.Equal(t, removal, s.show("/Plone/cellar/2025/page").Removal.TID)
	require.Equal(t, 1, s.chains)
	err := s.notShown("/Plone/cellar/2025/paeg")
	require.ErrorContains(t, err, `the nearest names in /Plone/cellar/2025 are "a.pdf"`)
}

func TestAFolderWithAReusedOIDDoesNotGetTheItemsOfTheEarlierOne(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(ploneTree))
	s.collect(news, newsTree, page, pageText)
	s.commit("", smallTree(ploneTree, "events", news), item(news, "_tree", newsTree), smallTree(newsTree))
	s.notShown("/Plone/events/page")
	s.collect()
	s.notShown("/Plone/events/page")
	require.Equal(t, page, s.show("/Plone/news/page").OID)
}

func TestAPathOfSeveralItemsKeepsItsLiteralOneAndNamesTheOthers(t *testing.T) {
	const other, otherTree, otherPage, newPage = free, free + 1, free + 2, free + 3
	s := newSite(t)
	both := s.commit("", smallTree(ploneTree, "news", news, "other", other), item(other, "_tree", otherTree),
		smallTree(otherTree, "page", otherPage), item(otherPage))
	removal := s.removePage()
	s.commit("", smallTree(otherTree))
	s.commit("", smallTree(ploneTree, "news", other))
	note := func(id oid, tid filestorage.TID) string {
		return fmt.Sprintf("the name also means another item; select that with --oid %#x --at %s", uint64(id), tid)
	}

	o := s.show("/Plone/news/page")
	require.Equal(t, []any{page, []string{note(otherPage, removal)}}, []any{o.OID, o.Warnings})

	s.commit("", smallTree(otherTree, "page", newPage), item(newPage))
	o = s.show("/Plone/news/page")
	require.Equal(t, []any{newPage, []string{note(otherPage, removal), note(page, both)}}, []any{o.OID, o.Warnings})
	require.Empty(t, s.show("/Plone/news/page", at(both), onlyFile).Warnings)
}

func TestALaterPathWorksAtAnEarlierMoment(t *testing.T) {
	s := newSite(t)
	first := s.G.LastTID()
	removal := s.removePage()
	s.commit("", smallTree(ploneTree, "blog", news), smallTree(newsTree, "b.pdf", pdf))
	s.backup()

	check := func() {
		for name, want := range map[string]string{"/Plone/blog": "/Plone/news", "/Plone/blog/page": "/Plone/news/page",
			"/Plone/blog/b.pdf": "/Plone/news/a.pdf"} {
			o := s.show(name, at(first))
			require.Equal(t, []any{want, first, (*Change)(nil)}, []any{o.Path, o.LastTID, o.Removal}, name)
		}
		err := s.notShown("/Plone/blog/page", at(removal))
		require.Equal(t, "give the path /Plone/news/page, and --at before:"+removal.String(), fault.Next(err))
	}
	check()
	s.collect(page, pageText)
	check()

	s.commit("", smallTree(newsTree, "new", page), document("Another"))
	s.notShown("/Plone/blog/new", at(first))
}

func TestAnItemWithoutANameIsNotTakenForOneThatHasGotItsOID(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(newsTree, tuple{1, 2}, page))
	s.commit("", smallTree(newsTree, "named", page))
	s.commit("", smallTree(newsTree))
	s.commit("", smallTree(ploneTree, "blog", news))
	require.Equal(t, "First", s.show("/Plone/blog/oid-6").Item.Title)

	s.collect(page, pageText)
	s.commit("", smallTree(newsTree, "new", page), item(page, "title", "Another"))
	require.Equal(t, "First", s.show("/Plone/blog/oid-6").Item.Title)
}

func TestANameIsReadAsAMessagePrintsIt(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(newsTree, "a\n\u202eb", page, `c\x41`, pdf, "cA", free), item(free))
	require.Equal(t, page, s.show(`/Plone/news/a\x0a\xe2\x80\xaeb`).OID)
	require.Equal(t, pdf, s.show(graph.Typable(`/Plone/news/c\x41`)).OID)
}
