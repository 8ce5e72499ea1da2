package browse

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
)

const (
	pageUID = "0123456789abcdef0123456789abcdef"
	newsUID = "fedcba9876543210fedcba9876543210"
)

// newSiteWithUIDs is newSite with a page of Dexterity that has an image, in a folder of Archetypes.
func newSiteWithUIDs(t *testing.T) *site {
	s := newSite(t)
	s.commit("", item(plone, "_tree", ploneTree, "_components", free), item(free),
		item(news, "_tree", newsTree, "_at_uid", "FEDCBA98-7654-3210-fedc-ba9876543210"),
		item(page, "portal_type", "News Item", "_plone.uuid", pageUID, "image", pdfFile,
			"text", dict{"_raw_holder", pageText}))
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
			o := s.show(name)
			require.Equal(t, want, o.Path, name)
			require.Regexp(t, `^\[the UID \w+ is that of /Plone/news(/page)?\]$`, fmt.Sprint(o.Warnings), name)
		}
	}
	require.Len(t, s.list(newsUID).Items, 2)
	u, err := Measure(t.Context(), s.ask(newsUID), ByPath, 10)
	require.NoError(t, err)
	require.Equal(t, []any{"/Plone/news", 2}, []any{u.Path, len(u.Groups)})

	files, _, err := s.dump("resolveuid/"+pageUID+"/@@download/image", "", onlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": s.pdfText()}, files)
	require.ErrorContains(t, s.notShown("resolveuid/"+newsUID+"/paeg"), `the nearest names in /Plone/news are "page"`)
}

func TestAnItemWithThePathOfAUIDComesFirst(t *testing.T) {
	s := newSiteWithUIDs(t)
	s.commit("", item(application, "_objects", tuple{dict{"id", "Plone"}}, "Plone", plone, pageUID, pdf),
		smallTree(ploneTree, "news", news, "resolveuid", free+1), mapping(free+1, pageUID, pdf))
	require.Equal(t, pdf, s.show(pageUID).OID)
	require.Equal(t, pdf, s.show("/Plone/resolveuid/"+pageUID).OID)
}

func TestAUIDFindsTheLastStateOfADeletedItem(t *testing.T) {
	const other, otherTree = free + 1, free + 2
	s := newSiteWithUIDs(t)
	first := s.G.LastTID()
	s.commit("", smallTree(ploneTree, "news", news, "other", other), item(other, "_tree", otherTree),
		smallTree(newsTree), smallTree(otherTree, "moved", page))
	removal := s.commit("", smallTree(ploneTree, "news", news))
	s.backup()

	check := func() {
		o := s.show(pageUID)
		require.Equal(t, []any{"/Plone/other/moved", removal}, []any{o.Path, o.Removal.TID})
		require.Len(t, o.Warnings, 1)
		require.Equal(t, "/Plone/other/moved", s.list(pageUID).Path)
		u, err := Measure(t.Context(), s.ask(pageUID), ByPath, 10)
		require.NoError(t, err)
		require.Equal(t, "/Plone/other/moved", u.Path)
		require.Equal(t, "/Plone/news/page", s.show(pageUID, at(first)).Path)
		require.Equal(t, "give --at before:"+removal.String(), fault.Next(s.notShown(pageUID, at(removal))))
	}
	check()
	s.collect(other, otherTree, page)
	s.commit("", smallTree(newsTree, "page", page), item(page, "_plone.uuid", "another"))
	check()

	err := s.notShown(pageUID, onlyFile)
	require.ErrorContains(t, err, "does not have an item with the UID "+pageUID)
	require.Contains(t, fault.Next(err), "read the backups with -r")
}

func TestAUIDThatExistsTwiceIsNotGuessed(t *testing.T) {
	const twin, twinTree, copied = free + 1, free + 2, free + 3
	s := newSiteWithUIDs(t)
	both := s.commit("", item(application, "_objects", tuple{dict{"id", "Plone"}, dict{"id", "Twin"}}, "Plone", plone,
		"Twin", twin), item(twin, "_tree", twinTree, "_components", free), smallTree(twinTree, "copy", copied),
		item(copied, "_plone.uuid", pageUID))

	_, err := Show(t.Context(), s.ask(pageUID))
	require.ErrorIs(t, err, fault.Usage)
	require.ErrorContains(t, err, "2 items have it: /Twin/copy, /Plone/news/page")
	require.Equal(t, copied, s.show("/Twin/resolveuid/"+pageUID).OID)
	require.ErrorContains(t, s.notShown("/Twin/resolveuid/"+newsUID), "but outside it: /Plone/news")

	s.removePage()
	require.Equal(t, copied, s.show(pageUID).OID)
	require.Equal(t, page, s.show("/Plone/resolveuid/"+pageUID).OID)

	s.commit("", smallTree(twinTree))
	o := s.show(pageUID)
	require.Equal(t, copied, o.OID)
	require.Contains(t, o.Warnings[1], fmt.Sprintf("--oid 0x6 --at %s", both))
}

func TestAnUnreadableItemMayHaveTheUID(t *testing.T) {
	s := newSiteWithUIDs(t)
	s.commit("", fixtures.Record{OID: page, Data: []byte("no pickle")})
	require.ErrorIs(t, s.notShown(pageUID), fault.Corrupt)
	require.Contains(t, s.show(newsUID).Warnings[0], "an item that cannot be read may have it too")
}

func TestADuplicateUIDIsFoundAlthoughTheIndexFileIsMissingItsItem(t *testing.T) {
	s := newSiteWithUIDs(t)
	s.commit("", item(pdf, "_plone.uuid", pageUID))
	var filler []fixtures.Record // LoadIndex compares the last records
	for id := range oid(1000) {
		filler = append(filler, item(free+1+id))
	}
	s.commit("", filler...)
	file, closer, err := filestorage.Open(s.G.Path())
	require.NoError(t, err)
	defer closer.Close()

	var whole, index filestorage.Index
	require.NoError(t, file.ExtendIndex(t.Context(), &whole, filestorage.MagicSize, s.G.Size()))
	for id, pos := range whole.All() {
		if id != page {
			index.Set(id, pos)
		}
	}
	require.NoError(t, filestorage.SaveIndex(s.G.Path()+".index", &index, s.G.Size()))
	_, _, err = file.LoadIndex(s.G.Path() + ".index")
	require.NoError(t, err)

	_, err = Show(t.Context(), s.ask(pageUID, onlyFile))
	require.ErrorContains(t, err, "is ambiguous")
}
