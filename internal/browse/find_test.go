package browse

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
)

func (s *site) findIn(ctx context.Context, text string, r Request) (rows []string, m Matches) {
	s.T.Helper()
	q, ok := NewQuery(text)
	require.True(s.T, ok)
	m, err := Find(ctx, r, q, func(*Answer, []Match) error { return nil })
	require.NoError(s.T, err)

	for _, item := range m.Items {
		row := item.Path
		if item.Removal != nil {
			row += " deleted by " + item.Removal.User
		} else if item.IsDeleted {
			row += " deleted"
		}
		if item.Folder != "" {
			row += " with " + item.Folder
		}
		rows = append(rows, row)
	}
	return rows, m
}

func (s *site) find(text, path string, change ...func(*Request)) ([]string, Matches) {
	s.T.Helper()
	return s.findIn(s.T.Context(), text, s.ask(path, change...))
}

func namedFile(id oid, name string) fixtures.Record {
	return item(id, "filename", name, "contentType", "text/plain", "size", 1, "_data", "x")
}

func TestAnItemIsFoundByEachOfItsNamesBeforeAndAfterItsDeletion(t *testing.T) {
	const it, part, inner, uid = free, free + 1, free + 2, "0123456789abcdef0123456789abcdef"
	contentWith := func(attributes ...any) fixtures.Record {
		return item(it, append(attributes, "portal_type", "Any")...)
	}
	records := func(all ...fixtures.Record) []fixtures.Record { return all }
	inline := dict{"filename", "Müller.txt", "contentType", "text/plain", "size", 1, "data", "x"}

	s := newSite(t)
	for name, c := range map[string]struct {
		id          any
		text, where string
		records     []fixtures.Record
	}{
		"an id":              {"MÜLLER", "muller", InID, records(item(it))},
		"an id of Python 2":  {raw("U\x06m\xfcller"), "Müller", InID, records(item(it))},
		"a title":            {"x", "müller", InTitle, records(item(it, "title", "Frau Mu\u0308ller"))},
		"a title in Latin-1": {"x", "muller", InTitle, records(item(it, "title", raw("U\x06M\xfcller")))},
		"a title in UTF-8":   {"x", "muller", InTitle, records(item(it, "title", raw("U\x07M\xc3\xbcller")))},
		"a mapping's title":  {"x", "muller", InTitle, records(mapping(it, "title", "Müller"))},
		"the end of a long title": {"x", "muller", InTitle,
			records(item(it, "title", strings.Repeat("long ", 500)+"Müller"))},
		"a compressed title": {"x", "muller", InTitle, records(compressed(item(it, "title", "Müller")))},
		"a UID":              {"x", strings.ToUpper(uid), InUID, records(item(it, "_plone.uuid", uid))},
		"a link": {"x", "https://example.com/resolveuid/" + uid + "/view", InUID,
			records(item(it, "_at_uid", uid))},
		"a file field": {"x", "muller.TXT", InFileName,
			records(contentWith("other", part), namedFile(part, "Müller.txt"))},
		"a compressed field": {"x", "muller", InFileName,
			records(contentWith("file", part), compressed(namedFile(part, "Müller.txt")))},
		"a field of a tool": {"x", "muller", InFileName,
			records(item(it, "logo", part), namedFile(part, "Müller.txt"))},
		"a file itself":    {"x", "muller", InFileName, records(namedFile(it, "Müller.txt"))},
		"a file in a grid": {"x", "muller", InFileName, records(contentWith("rows", tuple{dict{"cell", inline}}))},
		"a file in a list": {"x", "muller", InFileName,
			records(contentWith("files", part), item(part, "data", tuple{inner}), namedFile(inner, "Müller.txt"))},
		"a field of Archetypes": {"x", "muller", InFileName, records(item(it, "_at_uid", "a", "__annotations__", part),
			smallTree(part, "Archetypes.storage.AnnotationStorage-file", inner), namedFile(inner, "Müller.txt"))},
		"no description": {"x", "muller", "", records(contentWith("description", "Müller"))},
		"no image scale": {"x", "muller", "", records(contentWith("__annotations__", part),
			smallTree(part, "plone.scale", dict{"data", inner}), namedFile(inner, "Müller.txt"))},
		"no file of a related item": {"x", "a.pdf", "", records(contentWith("related", part),
			item(part, "_plone.uuid", "b", "file", pdfFile))},
	} {
		before := s.commit("", append(c.records, smallTree(newsTree, c.id, it))...)
		for _, isDeleted := range []bool{false, true} {
			_, m := s.find(c.text, "/", onlyFile, since(before))
			require.NoError(t, m.Err(), name)
			var got, want []any
			for _, item := range m.Items {
				got = append(got, item.OID, item.Where, item.IsDeleted)
			}
			if c.where != "" {
				want = []any{it, c.where, isDeleted}
			}
			require.Equal(t, want, got, name)
			s.commit("", smallTree(newsTree))
		}
	}
}

func TestEachItemOfALargeFolderIsFoundByAFileThatTheyShare(t *testing.T) {
	s := newSite(t)
	var entries []any
	var records []fixtures.Record
	for i := range oid(100) { // several goroutines read them
		entries = append(entries, fmt.Sprintf("%03d", int(i)), free+i)
		records = append(records, item(free+i, "portal_type", "File", "file", pdfFile))
	}
	s.commit("", append(records, smallTree(newsTree, entries...))...)

	rows, _ := s.find("a.pdf", "/", onlyFile)
	require.Len(t, rows, 101)
}

func TestDeletedItemsAreFoundInTheirFoldersAndAcrossPacks(t *testing.T) {
	const old, oldTree, gone, unseen = free, free + 1, free + 2, free + 3
	s := newSite(t)
	s.commit("", smallTree(ploneTree, "news", news, "old", old, "unseen.pdf", unseen), item(unseen),
		item(old, "_tree", oldTree), smallTree(oldTree, "gone.pdf", gone), item(gone))
	s.commit("first", smallTree(ploneTree, "news", news, "unseen.pdf", unseen))
	s.backup()
	packed := s.commit("", smallTree(ploneTree, "news", news))
	s.pack()
	s.commit("mover", smallTree(newsTree, "page", page), smallTree(ploneTree, "moved.pdf", pdf, "news", news))

	rows, m := s.find(".pdf", "/")
	require.Equal(t, []string{"/Plone/moved.pdf", "/Plone/unseen.pdf deleted",
		"/Plone/old/gone.pdf deleted by first with /Plone/old"}, rows)
	require.NoError(t, m.Err())

	recent, _ := s.find(".pdf", "/", since(packed))
	require.Equal(t, rows[:1], recent)
	require.Zero(t, s.chains)
	inOld, _ := s.find(".pdf", "/Plone/old")
	require.Equal(t, rows[2:], inOld)
	inNews, _ := s.find(".pdf", "/Plone/news")
	require.Empty(t, inNews)
	earlier, _ := s.find(".pdf", "/", at(packed), since(packed))
	require.Equal(t, []string{"/Plone/news/a.pdf"}, earlier)

	ctx, interrupted := interruptAt(t, 1)
	kept, m := s.findIn(ctx, ".pdf", s.ask("/", interrupted))
	require.Equal(t, rows[:1], kept)
	require.ErrorIs(t, m.Err(), context.Canceled)
}

func TestADeletedItemHasOnlyItsLastName(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(newsTree, "a.pdf", pdf), smallTree(ploneTree, "later", page, "news", news))
	s.commit("remover", smallTree(ploneTree, "news", news))

	rows, _ := s.find("page", "/", onlyFile)
	require.Empty(t, rows)
	rows, _ = s.find("first", "/", onlyFile)
	require.Equal(t, []string{"/Plone/later deleted by remover"}, rows)
	_, m := s.find("first", "/Plone/news", onlyFile)
	require.Contains(t, fmt.Sprint(m.Warnings), "/Plone/news/page was only moved then")
}

func TestTheEarlierChainsOfARenamedFolderAreSearched(t *testing.T) {
	s := newSite(t)
	s.commit("remover", smallTree(newsTree, "page", page))
	s.collect(pdf)
	s.commit("", smallTree(ploneTree, "renamed", news))

	rows, _ := s.find("pdf", "/Plone/renamed")
	require.Equal(t, []string{"/Plone/renamed/a.pdf deleted by remover"}, rows)
	rows, _ = s.removed("/Plone/renamed")
	require.Equal(t, []string{`/Plone/renamed/a.pdf by "remover" moved false`}, rows)
	_, m := s.find("pdf", "/Plone/news")
	require.Contains(t, fmt.Sprint(m.Warnings), "/Plone/news was moved and still exists")
}

func TestContentComesBeforeToolsAndNoLimitHidesTheDeletedItems(t *testing.T) {
	defer func(limit int) { maxMatches = limit }(maxMatches)
	s := newSite(t)
	s.commit("", smallTree(ploneTree, "a-tool", free, "news", news), item(free))
	rows, _ := s.find("a", "/Plone", onlyFile)
	require.Equal(t, []string{"/Plone/news/a.pdf", "/Plone/news/page", "/Plone/a-tool"}, rows)

	maxMatches = 1
	s.commit("remover", smallTree(newsTree, "page", page))
	rows, m := s.find("a", "/Plone", onlyFile)
	require.Equal(t, []string{"/Plone/news/page", "/Plone/news/a.pdf deleted by remover"}, rows)
	require.ErrorContains(t, m.Err(), "only 1 of the current items are listed")
}

func TestFindSaysWhatItCouldNotSearch(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(ploneTree, "mounted", free, "news", news),
		object(free, "Products.ZODBMountPoint.MountedObject\nMountedObject", dict{}),
		fixtures.Record{OID: pdfFile, Data: []byte("no pickle")})

	rows, m := s.find("first", "/", onlyFile)
	require.Equal(t, []string{"/Plone/news/page"}, rows)
	require.ErrorIs(t, m.Err(), fault.Corrupt)
	require.ErrorContains(t, m.Err(), "/Plone/news/a.pdf")
	require.Contains(t, fmt.Sprint(m.Warnings), "/Plone/mounted is a mount point")
}

func TestAMemberWithoutANameIsCurrent(t *testing.T) {
	s := newSite(t)
	s.commit("", smallTree(newsTree, tuple{1}, page))
	rows, _ := s.find("first", "/", onlyFile)
	require.Equal(t, []string{"/Plone/news/" + oidName(page)}, rows)
}
