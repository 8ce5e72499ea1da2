package inventory_test

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/inventory"
)

func findIn(s *Site, ctx context.Context, text string, r browse.Request) (rows []string, m inventory.Matches) {
	s.T.Helper()
	q, ok := inventory.NewQuery(text)
	require.True(s.T, ok)
	m, err := inventory.Find(ctx, r, q, func(*browse.Answer, []inventory.Match) error { return nil })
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

func findText(s *Site, text, path string, change ...func(*browse.Request)) ([]string, inventory.Matches) {
	s.T.Helper()
	return findIn(s, s.T.Context(), text, s.Ask(path, change...))
}

func namedFile(id OID, name string) fixtures.Record {
	return Item(id, "filename", name, "contentType", "text/plain", "size", 1, "_data", "x")
}

func TestAnItemIsFoundByEachOfItsNamesBeforeAndAfterItsDeletion(t *testing.T) {
	const it, part, inner, uid = Free, Free + 1, Free + 2, "0123456789abcdef0123456789abcdef"
	contentWith := func(attributes ...any) fixtures.Record {
		return Item(it, append(attributes, "portal_type", "Any")...)
	}
	records := func(all ...fixtures.Record) []fixtures.Record { return all }
	inline := Dict{"filename", "Müller.txt", "contentType", "text/plain", "size", 1, "data", "x"}

	s := NewSite(t)
	for name, c := range map[string]struct {
		id          any
		text, where string
		records     []fixtures.Record
	}{
		"an id":              {"MÜLLER", "muller", inventory.InID, records(Item(it))},
		"an id of Python 2":  {Raw("U\x06m\xfcller"), "Müller", inventory.InID, records(Item(it))},
		"an address":         {"chef’s menu", "Chef%E2%80%99s%20menu", inventory.InID, records(Item(it))},
		"a percent sign":     {"a%20b", "A%20B", inventory.InID, records(Item(it))},
		"a title":            {"x", "müller", inventory.InTitle, records(Item(it, "title", "Frau Mu\u0308ller"))},
		"a title in Latin-1": {"x", "muller", inventory.InTitle, records(Item(it, "title", Raw("U\x06M\xfcller")))},
		"a title in UTF-8": {"x", "muller", inventory.InTitle,
			records(Item(it, "title", Raw("U\x07M\xc3\xbcller")))},
		"a mapping's title": {"x", "muller", inventory.InTitle, records(Mapping(it, "title", "Müller"))},
		"the end of a long title": {"x", "muller", inventory.InTitle,
			records(Item(it, "title", strings.Repeat("long ", 500)+"Müller"))},
		"a compressed title": {"x", "muller", inventory.InTitle, records(Compressed(Item(it, "title", "Müller")))},
		"a UID":              {"x", strings.ToUpper(uid), inventory.InUID, records(Item(it, "_plone.uuid", uid))},
		"a link": {"x", "https://example.com/resolveuid/" + uid + "/view", inventory.InUID,
			records(Item(it, "_at_uid", uid))},
		"a file field": {"x", "muller.TXT", inventory.InFileName,
			records(contentWith("other", part), namedFile(part, "Müller.txt"))},
		"a compressed field": {"x", "muller", inventory.InFileName,
			records(contentWith("file", part), Compressed(namedFile(part, "Müller.txt")))},
		"a field of a tool": {"x", "muller", inventory.InFileName,
			records(Item(it, "logo", part), namedFile(part, "Müller.txt"))},
		"a file itself": {"x", "muller", inventory.InFileName, records(namedFile(it, "Müller.txt"))},
		"a file in a grid": {"x", "muller", inventory.InFileName,
			records(contentWith("rows", Tuple{Dict{"cell", inline}}))},
		"a file in a list": {"x", "muller", inventory.InFileName,
			records(contentWith("files", part), Item(part, "data", Tuple{inner}), namedFile(inner, "Müller.txt"))},
		"a field of Archetypes": {"x", "muller", inventory.InFileName,
			records(Item(it, "_at_uid", "a", "__annotations__", part),
				SmallTree(part, "Archetypes.storage.AnnotationStorage-file", inner), namedFile(inner, "Müller.txt"))},
		"words in another order": {"x", "2025 LEASE", inventory.InTitle, records(Item(it, "title", "Lease of 2025"))},
		"words of all names": {"acme", "scan lease acme", inventory.InFileName,
			records(contentWith("title", "Lease", "file", part), namedFile(part, "scan.txt"))},
		"many words": {"a-b-c-d-e", "j i h g f e d c b a", inventory.InTitle, records(Item(it, "title", "fghij"))},
		"no item without the last of many words": {"a-b-c-d-e", "i h g f e d c b a z", "",
			records(Item(it, "title", "fghij"))},
		"no item with only some words": {"acme", "acme lease 2024", "", records(Item(it, "title", "Lease of 2025"))},
		"no description":               {"x", "muller", "", records(contentWith("description", "Müller"))},
		"no image scale": {"x", "muller", "", records(contentWith("__annotations__", part),
			SmallTree(part, "plone.scale", Dict{"data", inner}), namedFile(inner, "Müller.txt"))},
		"no file of a related item": {"x", "a.pdf", "", records(contentWith("related", part),
			Item(part, "_plone.uuid", "b", "file", PDFFile))},
	} {
		before := s.Store("", append(c.records, SmallTree(NewsTree, c.id, it))...)
		for _, isDeleted := range []bool{false, true} {
			_, m := findText(s, c.text, "/", OnlyFile, Since(before))
			require.NoError(t, m.Err(), name)
			var got, want []any
			for _, item := range m.Items {
				got = append(got, item.OID, item.Where, item.IsDeleted)
			}
			if c.where != "" {
				want = []any{it, c.where, isDeleted}
			}
			require.Equal(t, want, got, name)
			s.Store("", SmallTree(NewsTree))
		}
	}
}

func TestEachItemOfALargeFolderIsFoundByAFileThatTheyShare(t *testing.T) {
	s := NewSite(t)
	var entries []any
	var records []fixtures.Record
	for i := range OID(100) { // several goroutines read them
		entries = append(entries, fmt.Sprintf("%03d", int(i)), Free+i)
		records = append(records, Item(Free+i, "portal_type", "File", "file", PDFFile))
	}
	s.Store("", append(records, SmallTree(NewsTree, entries...))...)

	rows, _ := findText(s, "a.pdf", "/", OnlyFile)
	require.Len(t, rows, 101)
}

func TestDeletedItemsAreFoundInTheirFoldersAndAcrossPacks(t *testing.T) {
	const old, oldTree, gone, unseen = Free, Free + 1, Free + 2, Free + 3
	s := NewSite(t)
	s.Store("", SmallTree(PloneTree, "news", News, "old", old, "unseen.pdf", unseen), Item(unseen),
		Item(old, "_tree", oldTree), SmallTree(oldTree, "gone.pdf", gone), Item(gone))
	s.Store("first", SmallTree(PloneTree, "news", News, "unseen.pdf", unseen))
	s.BackupAll()
	packed := s.Store("", SmallTree(PloneTree, "news", News))
	s.Pack()
	s.Store("mover", SmallTree(NewsTree, "page", Page), SmallTree(PloneTree, "moved.pdf", PDF, "news", News))

	rows, m := findText(s, ".pdf", "/")
	require.Equal(t, []string{"/Plone/moved.pdf", "/Plone/unseen.pdf deleted",
		"/Plone/old/gone.pdf deleted by first with /Plone/old"}, rows)
	require.NoError(t, m.Err())

	recent, _ := findText(s, ".pdf", "/", Since(packed))
	require.Equal(t, rows[:1], recent)
	require.Zero(t, s.Chains)
	inOld, _ := findText(s, ".pdf", "/Plone/old")
	require.Equal(t, rows[2:], inOld)
	inNews, _ := findText(s, ".pdf", "/Plone/news")
	require.Empty(t, inNews)
	earlier, _ := findText(s, ".pdf", "/", At(packed), Since(packed))
	require.Equal(t, []string{"/Plone/news/a.pdf"}, earlier)

	ctx, interrupted := InterruptAt(t, 1)
	kept, m := findIn(s, ctx, ".pdf", s.Ask("/", interrupted))
	require.Equal(t, rows[:1], kept)
	require.ErrorIs(t, m.Err(), context.Canceled)
}

func TestADeletedItemHasOnlyItsLastName(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(NewsTree, "a.pdf", PDF), SmallTree(PloneTree, "later", Page, "news", News))
	s.Store("remover", SmallTree(PloneTree, "news", News))

	rows, _ := findText(s, "page", "/", OnlyFile)
	require.Empty(t, rows)
	rows, _ = findText(s, "first", "/", OnlyFile)
	require.Equal(t, []string{"/Plone/later deleted by remover"}, rows)
	_, m := findText(s, "first", "/Plone/news", OnlyFile)
	require.Contains(t, fmt.Sprint(m.Warnings), "/Plone/news/page was only moved then")
}

func TestTheEarlierChainsOfARenamedFolderAreSearched(t *testing.T) {
	s := NewSite(t)
	s.Store("remover", SmallTree(NewsTree, "page", Page))
	s.Collect(PDF)
	s.Store("", SmallTree(PloneTree, "renamed", News))

	rows, _ := findText(s, "pdf", "/Plone/renamed")
	require.Equal(t, []string{"/Plone/renamed/a.pdf deleted by remover"}, rows)
	rows, _ = s.Removed("/Plone/renamed")
	require.Equal(t, []string{`/Plone/renamed/a.pdf by "remover" moved false`}, rows)
	_, m := findText(s, "pdf", "/Plone/news")
	require.Contains(t, fmt.Sprint(m.Warnings), "/Plone/news was moved and still exists")
}

func TestContentComesBeforeToolsAndNoLimitHidesTheDeletedItems(t *testing.T) {
	defer func(limit int) { *inventory.MaxMatches = limit }(*inventory.MaxMatches)
	s := NewSite(t)
	s.Store("", SmallTree(PloneTree, "a-tool", Free, "news", News), Item(Free))
	rows, _ := findText(s, "a", "/Plone", OnlyFile)
	require.Equal(t, []string{"/Plone/news/a.pdf", "/Plone/news/page", "/Plone/a-tool"}, rows)

	*inventory.MaxMatches = 1
	s.Store("remover", SmallTree(NewsTree, "page", Page))
	rows, m := findText(s, "a", "/Plone", OnlyFile)
	require.Equal(t, []string{"/Plone/news/page", "/Plone/news/a.pdf deleted by remover"}, rows)
	require.ErrorContains(t, m.Err(), "only 1 of the current items are listed; up to 1 more may match")
}

func TestFindSaysWhatItCouldNotSearch(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(PloneTree, "mounted", Free, "news", News),
		Object(Free, "Products.ZODBMountPoint.MountedObject\nMountedObject", Dict{}),
		fixtures.Record{OID: PDFFile, Data: []byte("no pickle")})

	rows, m := findText(s, "first", "/", OnlyFile)
	require.Equal(t, []string{"/Plone/news/page"}, rows)
	require.ErrorIs(t, m.Err(), fault.Corrupt)
	require.ErrorContains(t, m.Err(), "/Plone/news/a.pdf")
	require.Contains(t, fmt.Sprint(m.Warnings), "/Plone/mounted is a mount point")
}

func TestWithoutZopeAnEmptyResultSaysWhatIsNoItem(t *testing.T) {
	s := NewSite(t)
	_, m := findText(s, "listed", "/", OnlyFile)
	require.Empty(t, m.Warnings)

	s.Store("", Mapping(0, "all", Tuple{Free}), Item(Free, "title", "Listed"))
	_, m = findText(s, "listed", "/", OnlyFile)
	require.Contains(t, fmt.Sprint(m.Warnings), "objects in lists")
}

func TestAMemberWithoutANameIsCurrent(t *testing.T) {
	s := NewSite(t)
	s.Store("", SmallTree(NewsTree, Tuple{1}, Page))
	rows, _ := findText(s, "first", "/", OnlyFile)
	require.Equal(t, []string{"/Plone/news/" + browse.OIDName(Page)}, rows)
}

// countingSource counts how often a repository is listed.
type countingSource struct {
	backend.Source
	listings atomic.Int64
}

func (c *countingSource) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	c.listings.Add(1)
	return c.Source.List(ctx, dir)
}

func TestWithoutARollbackFindListsTheBackupsNoMoreThanRemoved(t *testing.T) {
	s := NewSite(t)
	s.BackupAll()
	for _, data := range []string{s.G.Path(), ""} {
		src := &countingSource{Source: s.Repo}
		counted := func(r *browse.Request) { r.Data, r.Repository = data, src }
		s.Removed("/", counted)
		want := src.listings.Swap(0)
		findText(s, "page", "/", counted)
		require.Equal(t, want, src.listings.Load())
	}
}
