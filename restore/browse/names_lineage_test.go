package browse_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

func shown(s *Site, name string, change ...func(*browse.Request)) browse.Object {
	s.T.Helper()
	o, err := browse.Show(s.T.Context(), s.Ask(name, change...))
	require.NoError(s.T, err, name)
	require.NoError(s.T, o.Err(), name)
	return o
}

func notShown(s *Site, name string, change ...func(*browse.Request)) error {
	s.T.Helper()
	_, err := browse.Show(s.T.Context(), s.Ask(name, change...))
	require.ErrorIs(s.T, err, timeline.ErrNotFound, name)
	return err
}

func removePage(s *Site) filestorage.TID { return s.Store("", SmallTree(NewsTree, "a.pdf", PDF)) }

func TestADeletedItemIsFoundUnderTheLaterNamesOfItsFolders(t *testing.T) {
	const archive, archiveTree = Free, Free + 1
	s := NewSite(t)
	removal := removePage(s)
	s.Store("", SmallTree(PloneTree, "archive", archive), Item(archive, "_tree", archiveTree),
		SmallTree(archiveTree, "2025", News))
	s.Store("", SmallTree(PloneTree, "attic", archive))

	for _, name := range []string{"/Plone/archive/2025/page", "/Plone/attic/2025/page", "oid 0x2/attic/2025/page"} {
		o := shown(s, name)
		require.Equal(t, []any{Page, "/Plone/news/page", removal}, []any{o.OID, o.Path, o.Removal.TID})
		require.Equal(t, []string{name + " is read as /Plone/news/page, the path that the item had then"}, o.Warnings)
	}

	s.Collect(Page, PageText)
	s.Store("", SmallTree(PloneTree, "cellar", archive))
	s.Store("", SmallTree(PloneTree))
	require.Equal(t, removal, shown(s, "/Plone/cellar/2025/page").Removal.TID)
	require.Equal(t, 1, s.Chains)
	err := notShown(s, "/Plone/cellar/2025/paeg")
	require.ErrorContains(t, err, `the nearest names in /Plone/cellar/2025 are "a.pdf"`)
}

func TestTheFormerPathOfAMovedItemSaysWhereItWent(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(PloneTree, "stories", News))
	const note = "that transaction has moved it to /Plone/stories/page; give that path for its later states"
	require.Equal(t, []string{note}, shown(s, "/Plone/news/page").Warnings)

	removePage(s)
	require.Empty(t, shown(s, "/Plone/stories/page").Warnings)
}

func TestTheNearestNamesAreToldOnce(t *testing.T) {
	s := NewSite(t)
	for range 2 {
		s.Store("", SmallTree(NewsTree, "a.pdf", PDF))
		s.Collect()
	}

	told := ""
	notShown(s, "/Plone/nwes", func(r *browse.Request) { r.Tell = func(line string) { told += line } })
	require.Equal(t, 2, strings.Count(told, "does not have"))
	require.Equal(t, 1, strings.Count(told, "nearest names"))
}

func TestAFolderWithAReusedOIDDoesNotGetTheItemsOfTheEarlierOne(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(PloneTree))
	s.Collect(News, NewsTree, Page, PageText)
	s.Store("", SmallTree(PloneTree, "events", News), Item(News, "_tree", NewsTree), SmallTree(NewsTree))
	notShown(s, "/Plone/events/page")
	s.Collect()
	notShown(s, "/Plone/events/page")
	require.Equal(t, Page, shown(s, "/Plone/news/page").OID)
}

func TestAPathOfSeveralItemsKeepsItsLiteralOneAndNamesTheOthers(t *testing.T) {
	const other, otherTree, otherPage, newPage = Free, Free + 1, Free + 2, Free + 3
	s := NewSite(t)
	both := s.Store("", SmallTree(PloneTree, "news", News, "other", other), Item(other, "_tree", otherTree),
		SmallTree(otherTree, "page", otherPage), Item(otherPage))
	removal := removePage(s)
	s.Store("", SmallTree(otherTree))
	s.Store("", SmallTree(PloneTree, "news", other))
	note := func(id OID, tid filestorage.TID) string {
		return fmt.Sprintf("the name also means another item; select that with --oid %#x --at %s", uint64(id), tid)
	}

	o := shown(s, "/Plone/news/page")
	require.Equal(t, []any{Page, []string{note(otherPage, removal)}}, []any{o.OID, o.Warnings})

	s.Store("", SmallTree(otherTree, "page", newPage), Item(newPage))
	o = shown(s, "/Plone/news/page")
	require.Equal(t, []any{newPage, []string{note(otherPage, removal), note(Page, both)}}, []any{o.OID, o.Warnings})
	require.Empty(t, shown(s, "/Plone/news/page", At(both), OnlyFile).Warnings)
}

func TestALaterPathWorksAtAnEarlierMoment(t *testing.T) {
	s := NewSite(t)
	first := s.G.LastTID()
	removal := removePage(s)
	s.Store("", SmallTree(PloneTree, "blog", News), SmallTree(NewsTree, "b.pdf", PDF))
	s.BackupAll()

	check := func() {
		for name, want := range map[string]string{"/Plone/blog": "/Plone/news", "/Plone/blog/page": "/Plone/news/page",
			"/Plone/blog/b.pdf": "/Plone/news/a.pdf"} {
			o := shown(s, name, At(first))
			require.Equal(t, []any{want, first, (*browse.Change)(nil)}, []any{o.Path, o.LastTID, o.Removal}, name)
		}
		err := notShown(s, "/Plone/blog/page", At(removal))
		require.Equal(t, "give the path /Plone/news/page, and --at before:"+removal.String(), fault.Next(err))
	}
	check()
	s.Collect(Page, PageText)
	check()

	s.Store("", SmallTree(NewsTree, "new", Page), Document("Another"))
	notShown(s, "/Plone/blog/new", At(first))
}

func TestAnItemWithoutANameIsNotTakenForOneThatHasGotItsOID(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(NewsTree, Tuple{1, 2}, Page))
	s.Store("", SmallTree(NewsTree, "named", Page))
	s.Store("", SmallTree(NewsTree))
	s.Store("", SmallTree(PloneTree, "blog", News))
	require.Equal(t, "First", shown(s, "/Plone/blog/oid-6").Item.Title)

	s.Collect(Page, PageText)
	s.Store("", SmallTree(NewsTree, "new", Page), Item(Page, "title", "Another"))
	require.Equal(t, "First", shown(s, "/Plone/blog/oid-6").Item.Title)
}

func TestANameIsReadAsAMessagePrintsIt(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(NewsTree, "a\n\u202eb", Page, `c\x41`, PDF, "cA", Free), Item(Free))
	require.Equal(t, Page, shown(s, `/Plone/news/a\x0a\xe2\x80\xaeb`).OID)
	require.Equal(t, PDF, shown(s, graph.Typable(`/Plone/news/c\x41`)).OID)
}
