package browse_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/inventory"
)

const (
	pageUID = "0123456789abcdef0123456789abcdef"
	newsUID = "fedcba9876543210fedcba9876543210"
)

// newSiteWithUIDs is newSite with a page of Dexterity that has an image, in a folder of Archetypes.
func newSiteWithUIDs(t *testing.T) *Site {
	s := NewSite(t)
	s.Store("", Item(Plone, "_tree", PloneTree, "_components", Free), Item(Free),
		Item(News, "_tree", NewsTree, "_at_uid", "FEDCBA98-7654-3210-fedc-ba9876543210"),
		Item(Page, "portal_type", "News Item", "_plone.uuid", pageUID, "image", PDFFile,
			"text", Dict{"_raw_holder", PageText}))
	return s
}

func TestAUIDIsAName(t *testing.T) {
	s := newSiteWithUIDs(t)
	for want, names := range map[string][]string{
		"/Plone/news/page": {pageUID, strings.ToUpper(pageUID), "../resolveuid/" + pageUID,
			"/Plone/news/@@resolveuid/" + pageUID + "/view?x=1#y", "resolveuid/" + pageUID + "/image_large",
			"https://example.com/++api++/resolveuid/" + pageUID + "/@@images/image/large",
			"/Plone/resolveuid/" + newsUID + "/page/edit"},
		"/Plone/news": {newsUID},
	} {
		for _, name := range names {
			o := shown(s, name)
			require.Equal(t, want, o.Path, name)
			require.Regexp(t, `^\[the UID \w+ is that of /Plone/news(/page)?\]$`, fmt.Sprint(o.Warnings), name)
		}
	}
	require.Len(t, s.List(newsUID).Items, 2)
	u, err := diskusage.Measure(t.Context(), s.Ask(newsUID), diskusage.ByPath, 10)
	require.NoError(t, err)
	require.Equal(t, []any{"/Plone/news", 2}, []any{u.Path, len(u.Groups)})

	files, _, err := s.Dump("resolveuid/"+pageUID+"/@@download/image", "", OnlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": s.PDFText()}, files)
	require.ErrorContains(t, notShown(s, "resolveuid/"+newsUID+"/paeg"), `the nearest names in /Plone/news are "page"`)
}

func TestAnItemWithThePathOfAUIDComesFirst(t *testing.T) {
	s := newSiteWithUIDs(t)
	s.Store("", Item(Application, "_objects", Tuple{Dict{"id", "Plone"}}, "Plone", Plone, pageUID, PDF),
		SmallTree(PloneTree, "news", News, "resolveuid", Free+1), Mapping(Free+1, pageUID, PDF))
	require.Equal(t, PDF, shown(s, pageUID).OID)
	require.Equal(t, PDF, shown(s, "/Plone/resolveuid/"+pageUID).OID)
}

func TestAUIDFindsTheLastStateOfADeletedItem(t *testing.T) {
	const other, otherTree = Free + 1, Free + 2
	s := newSiteWithUIDs(t)
	first := s.G.LastTID()
	s.Store("", SmallTree(PloneTree, "news", News, "other", other), Item(other, "_tree", otherTree),
		SmallTree(NewsTree), SmallTree(otherTree, "moved", Page))
	removal := s.Store("", SmallTree(PloneTree, "news", News))
	s.BackupAll()

	check := func() {
		o := shown(s, pageUID)
		require.Equal(t, []any{"/Plone/other/moved", removal}, []any{o.Path, o.Removal.TID})
		require.Len(t, o.Warnings, 1)
		require.Equal(t, "/Plone/other/moved", s.List(pageUID).Path)
		u, err := diskusage.Measure(t.Context(), s.Ask(pageUID), diskusage.ByPath, 10)
		require.NoError(t, err)
		require.Equal(t, "/Plone/other/moved", u.Path)
		require.Equal(t, "/Plone/news/page", shown(s, pageUID, At(first)).Path)
		require.Equal(t, "give --at before:"+removal.String(), fault.Next(notShown(s, pageUID, At(removal))))
	}
	check()
	s.Collect(other, otherTree, Page)
	s.Store("", SmallTree(NewsTree, "page", Page), Item(Page, "_plone.uuid", "another"))
	check()

	err := notShown(s, pageUID, OnlyFile)
	require.ErrorContains(t, err, "does not have an item with the UID "+pageUID)
	require.Contains(t, fault.Next(err), "read the backups with -r")
}

func TestAUIDThatExistsTwiceIsNotGuessed(t *testing.T) {
	const twin, twinTree, copied = Free + 1, Free + 2, Free + 3
	s := newSiteWithUIDs(t)
	both := s.Store("", Item(Application, "_objects", Tuple{Dict{"id", "Plone"}, Dict{"id", "Twin"}}, "Plone", Plone,
		"Twin", twin), Item(twin, "_tree", twinTree, "_components", Free), SmallTree(twinTree, "copy", copied),
		Item(copied, "_plone.uuid", pageUID))

	_, err := browse.Show(t.Context(), s.Ask(pageUID))
	require.ErrorIs(t, err, fault.Usage)
	require.ErrorContains(t, err, "2 items have it: /Twin/copy, /Plone/news/page")
	require.Equal(t, copied, shown(s, "/Twin/resolveuid/"+pageUID).OID)
	require.ErrorContains(t, notShown(s, "/Twin/resolveuid/"+newsUID), "but outside it: /Plone/news")

	removePage(s)
	require.Equal(t, copied, shown(s, pageUID).OID)
	require.Equal(t, Page, shown(s, "/Plone/resolveuid/"+pageUID).OID)

	s.Store("", SmallTree(twinTree))
	o := shown(s, pageUID)
	require.Equal(t, copied, o.OID)
	require.Contains(t, o.Warnings[1], fmt.Sprintf("--oid 0x6 --at %s", both))
}

func TestAnUnreadableItemMayHaveTheUID(t *testing.T) {
	s := newSiteWithUIDs(t)
	s.Store("", fixtures.Record{OID: Page, Data: []byte("no pickle")})
	require.ErrorIs(t, notShown(s, pageUID), fault.Corrupt)
	require.Contains(t, shown(s, newsUID).Warnings[0], "an item that cannot be read may have it too")
}

func TestADuplicateUIDIsFoundAlthoughTheIndexFileIsMissingItsItem(t *testing.T) {
	s := newSiteWithUIDs(t)
	s.Store("", Item(PDF, "_plone.uuid", pageUID))
	var filler []fixtures.Record // LoadIndex compares the last records
	for id := range OID(1000) {
		filler = append(filler, Item(Free+1+id))
	}
	s.Store("", filler...)
	file, closer, err := filestorage.Open(s.G.Path())
	require.NoError(t, err)
	defer closer.Close()

	var whole, index filestorage.Index
	require.NoError(t, file.ExtendIndex(t.Context(), &whole, filestorage.MagicSize, s.G.Size()))
	for id, pos := range whole.All() {
		if id != Page {
			index.Set(id, pos)
		}
	}
	require.NoError(t, filestorage.SaveIndex(s.G.Path()+".index", &index, s.G.Size()))
	_, _, err = file.LoadIndex(s.G.Path() + ".index")
	require.NoError(t, err)

	_, err = browse.Show(t.Context(), s.Ask(pageUID, OnlyFile))
	require.ErrorContains(t, err, "is ambiguous")
}

func TestTheUIDOfASharedAssetNamesItInEachLanguage(t *testing.T) {
	const german, brazilian, germanTree, brazilianTree = Free + 1, Free + 2, Free + 3, Free + 4
	const germanAssets, brazilianAssets = Free + 5, Free + 6
	s := newSiteWithUIDs(t)
	s.Store("", SmallTree(PloneTree, "de", german, "pt-br", brazilian),
		Item(german, "_tree", germanTree), SmallTree(germanTree, "assets", germanAssets),
		Item(brazilian, "_tree", brazilianTree), SmallTree(brazilianTree, "assets", brazilianAssets),
		Item(germanAssets, "_tree", NewsTree), Item(brazilianAssets, "_tree", NewsTree))
	found := func(text, below string) (paths []string) {
		q, _ := inventory.NewQuery(text)
		m, err := inventory.Find(t.Context(), s.Ask(below), q,
			func(*browse.Answer, []inventory.Match) error { return nil })
		require.NoError(t, err)
		for _, item := range m.Items {
			paths = append(paths, item.Path)
		}
		return paths
	}

	for name, want := range map[string]string{
		pageUID + "-de":                       "/Plone/de/assets/page",
		"../resolveuid/" + pageUID + "-pt-br": "/Plone/pt-br/assets/page",
		pageUID + "-fr":                       "/Plone/de/assets/page",
	} {
		require.Equal(t, want, shown(s, name).Path, name)
		require.Equal(t, []string{want}, found(name, "/"), name)
	}
	require.Equal(t, []string{"/Plone/de/assets/page"}, found(pageUID+"-pt-br", "/Plone/de"))

	s.Store("", Item(Page, "_plone.uuid", newsUID+"-de")) // as an import of the catalog's UIDs stores it
	require.Equal(t, []string{"/Plone/de/assets/page"}, found(newsUID+"-de", "/Plone/de"))
	require.Empty(t, found(newsUID+"-en", "/Plone/de"))
}
