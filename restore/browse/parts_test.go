package browse_test

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/diskusage"
)

func persistentList(id OID, elements ...any) fixtures.Record {
	return Object(id, "persistent.list\nPersistentList", Dict{"data", Tuple(elements)})
}

// historyOf returns the user and the changed attributes of each revision, and the warnings.
func historyOf(s *Site, path string) (rows []string, warnings string) {
	o, err := readHistory(s.T.Context(), s.Ask(path, OnlyFile))
	require.NoError(s.T, cmp.Or(err, o.Err()))
	for _, r := range o.Revisions {
		rows = append(rows, fmt.Sprint(r.User, " ", r.Changed))
	}
	return rows, strings.Join(o.Warnings, "\n")
}

func editorOf(s *Site, path string) string { return s.List(path, OnlyFile).Items[0].LastChange.User }

func TestEveryCommandTakesTheSameObjectsForAnItem(t *testing.T) {
	const a, b, c = Free, Free + 1, Free + 2
	large := strings.Repeat("x", 50_000)
	for name, test := range map[string]struct {
		attributes Dict
		records    []fixtures.Record
		change     fixtures.Record
		changed    string // "": the object is another's
	}{
		"a bucket": {Dict{"_users", a}, []fixtures.Record{Tree(a, b, "m", c), Bucket(b), Bucket(c)},
			Bucket(c, "x", large), "_users"},
		"a row in a list": {Dict{"rows", a}, []fixtures.Record{persistentList(a, b), Item(b)},
			Item(b, "x", large), "rows"},
		"an annotation": {Dict{"__annotations__", a}, []fixtures.Record{SmallTree(a, "tile", b), Mapping(b)},
			Mapping(b, "x", large), "__annotations__[tile]"},
		"an object that names it as its parent": {Dict{"talk", a},
			[]fixtures.Record{persistentList(a, b), Item(b, "__parent__", Page, "_plone.uuid", "u")},
			Item(b, "__parent__", Page, "_plone.uuid", "u", "x", large), "talk"},
		"an item with a UID": {Dict{"related", a},
			[]fixtures.Record{persistentList(a, PDF), Item(PDF, "_plone.uuid", "u")},
			Item(PDF, "_plone.uuid", "u", "x", large), ""},
		"an object with another parent": {Dict{"related", a},
			[]fixtures.Record{persistentList(a, b), Item(b, "__parent__", PDF), Item(PDF, "own", b)},
			Item(b, "__parent__", PDF, "x", large), ""},
	} {
		t.Run(name, func(t *testing.T) {
			const path = "/Plone/news/page"
			s := NewSite(t)
			s.Store("anna", append(test.records, Item(Page, test.attributes...))...)
			s.Store("ben", test.change)

			rows, warnings := historyOf(s, path)
			require.Empty(t, warnings)
			u, err := diskusage.Measure(t.Context(), s.Ask(path, OnlyFile), diskusage.ByPath, 1)
			require.NoError(t, err)
			whole, err := diskusage.Measure(t.Context(), s.Ask("/", OnlyFile), diskusage.ByPath, 3)
			require.NoError(t, err)

			if test.changed == "" {
				require.Equal(t, "anna", editorOf(s, path))
				require.NotContains(t, rows[0], "ben")
				require.Equal(t, "/Plone/news/a.pdf", whole.Groups[2].Name)
				return
			}
			require.Equal(t, "ben", editorOf(s, path))
			require.Equal(t, "ben ["+test.changed+"]", rows[0])
			require.Greater(t, u.Total.Current, int64(len(large)))
		})
	}
}

func TestACommentBelongsToItsItemAndNotToTheRegistriesOfTheSite(t *testing.T) {
	const talk, all, comment = Free, Free + 1, Free + 2
	s := NewSite(t)
	s.Store("anna", Item(Plone, "_tree", PloneTree, "_components", comment), Item(Page, "talk", talk),
		Item(talk, "all", all), persistentList(all, comment), Item(comment, "text", strings.Repeat("x", 50_000)))
	u, err := diskusage.Measure(t.Context(), s.Ask("/", OnlyFile), diskusage.ByPath, 3)
	require.NoError(t, err)
	require.Equal(t, "/Plone/news/page", u.Groups[2].Name)
	require.Greater(t, u.Groups[2].Size, int64(50_000))
}

func TestAMemberIsNoPartOfItsFolder(t *testing.T) {
	s := NewSite(t)
	s.Store("anna", Item(News, "_tree", NewsTree, "default", Page), Tree(NewsTree, Free, "p", Free+1),
		Bucket(Free, "a.pdf", PDF), Bucket(Free+1, "page", Page))
	s.Store("ben", Document("Second"))
	s.Store("carl", Bucket(Free))
	rows, _ := historyOf(s, "/Plone/news")
	require.Equal(t, []string{"carl [_tree]", "anna [_tree default]", "creator []"}, rows)
}

func TestPartsThatAreLeftOutAreNamed(t *testing.T) {
	s := NewSite(t)
	var entries []any
	var records []fixtures.Record
	for i := range int(content.Thorough) + 1 {
		entries, records = append(entries, i, Free+1+OID(i)), append(records, Item(Free+1+OID(i)))
	}
	s.Store("", append(records, SmallTree(Free, entries...), Item(Page, "_index", Free))...)
	_, warnings := historyOf(s, "/Plone/news/page")
	require.Contains(t, warnings, "some parts of _index are left out")
	require.Contains(t, fmt.Sprint(s.List("/Plone/news").Warnings), "there may be a later change: page")

	s.Store("", SmallTree(Free, 1, OID(1<<40)))
	_, warnings = historyOf(s, "/Plone/news/page")
	require.Contains(t, warnings, "a part of _index is left out")

	s.Store("", Item(Page, "rows", Free, "text", Dict{"_raw_holder", PageText}))
	files, _, err := s.Dump("/Plone/news/page", "", OnlyFile)
	require.ErrorContains(t, err, "is missing", "damage in a field is no mere note")
	require.Equal(t, map[string]string{"out": "<p>one</p>"}, files)
}

func TestWithoutZopeTheItemsInAttributesAreNamed(t *testing.T) {
	s := NewSite(t)
	s.Store("", Mapping(0, "mixed", Free), Item(Free, "file", PDFFile, "more", Free+1), Mapping(Free+1))
	_, d, err := s.Dump("/", "", OnlyFile)
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(d.Warnings), "/mixed/more is left out")
	_, warnings := historyOf(s, "/mixed")
	require.Contains(t, warnings, "items of their own are left out: more")
}

func TestWithoutZopeALinkedObjectDoesNotBringAllThatItLeadsTo(t *testing.T) {
	const post, tag, posts, other = Free, Free + 1, Free + 2, Free + 3
	s := NewSite(t)
	s.Store("anna", Mapping(0, "post", post, "other", other), Item(post, "tags", Tuple{tag}),
		Item(tag, "_posts", posts), persistentList(posts, post, other), Item(other))
	s.Store("ben", Item(other, "title", "edited"))
	rows, warnings := historyOf(s, "/post")
	require.Equal(t, []string{"anna []"}, rows)
	require.Contains(t, warnings, "some parts of tags are left out")
}

// dateTime returns the pickle of Zope's DateTime.
func dateTime(t time.Time) Raw {
	seconds := binary.BigEndian.AppendUint64(nil, math.Float64bits(float64(t.Unix())))
	return Raw("cDateTime.DateTime\nDateTime\n)\x81(G" + string(seconds) + "NNtb")
}

func TestAVisitIsNoEdit(t *testing.T) {
	const locks, notes, part, path = Free, Free + 1, Free + 2, "/Plone/news/page"
	for name, visit := range map[string]struct {
		attributes Dict
		records    []fixtures.Record
	}{
		"a lock": {Dict{"_dav_writelocks", locks, "__annotations__", notes},
			[]fixtures.Record{Mapping(locks), SmallTree(notes, "plone.locking", part), Mapping(part)}},
		"a scale": {Dict{"__annotations__", notes},
			[]fixtures.Record{SmallTree(notes, "plone.scale", part), Mapping(part)}},
		"a comment": {Dict{"__annotations__", notes},
			[]fixtures.Record{SmallTree(notes, "plone.app.discussion:conversation", part), Item(part)}},
	} {
		for _, changesText := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", changesText), func(t *testing.T) {
				s := NewSite(t)
				modified := s.Clock.Add(time.Minute)
				state := Dict{"title", "Edited", "modification_date", dateTime(modified), "text", PageText}
				edit := []fixtures.Record{Item(Page, state...)}
				if changesText {
					edit = append(edit, Item(PageText, "value", "new"))
				}
				s.Store("author", edit...)
				s.Clock = s.Clock.Add(-time.Minute + time.Second)
				s.Store("visitor", append(visit.records, Item(Page, append(state, visit.attributes...)...))...)
				s.Store("visitor", visit.records[len(visit.records)-1])
				require.Equal(t, "author", editorOf(s, path))
				rows, _ := historyOf(s, path)
				require.Len(t, rows, 4, "the history has each revision")

				s.BackupAll()
				s.Pack()
				o, err := readHistory(t.Context(), s.Ask(path))
				require.NoError(t, err)
				require.Equal(t, "author", o.Item.LastChange.User, "the backups have the edit")
				require.Empty(t, o.Warnings)
				l := s.List(path, OnlyFile)
				if last := l.Items[0].LastChange; changesText {
					require.Equal(t, "author", last.User)
				} else {
					require.Equal(t, []any{"", modified}, []any{last.User, last.Time})
					require.Contains(t, fmt.Sprint(l.Warnings), "the user is not known")
				}

				state[1] = "Edited again"
				s.Store("reviewer", Item(Page, append(state, visit.attributes...)...))
				require.Equal(t, "reviewer", editorOf(s, path))
			})
		}
	}
}

func TestAUUIDHasItsLogin(t *testing.T) {
	const present, gone = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"
	const users, source, logins = Free, Free + 1, Free + 2
	s := NewSite(t)
	s.Store("admin", SmallTree(PloneTree, "acl_users", users, "news", News), Item(users, "source_users", source),
		Item(source, "_userid_to_login", logins), SmallTree(logins, present, "anna", gone, "ben"))
	s.Store("Plone "+gone, Document("Second"))
	s.Store("Plone "+present, Document("Third"), SmallTree(logins, present, "anna"))

	o, err := readHistory(t.Context(), s.Ask("/Plone/news/page", OnlyFile))
	require.NoError(t, err)
	require.Equal(t, "Plone "+present, o.Revisions[0].User, "scripts keep the user as it is stored")
	require.Equal(t, browse.Logins{{"Plone " + present, "anna"}, {"Plone " + gone, "ben"}}, o.Logins)
	require.Equal(t, "Plone ben", o.Logins.Replace(o.Revisions[1].User))
	u, err := diskusage.Measure(t.Context(), s.Ask("/", OnlyFile), diskusage.ByUser, 9)
	require.NoError(t, err)
	require.Equal(t, o.Logins[:1], u.Logins)
}

func TestFilesInListsRowsAndAnnotationsAreDumped(t *testing.T) {
	s := NewSite(t)
	file := func(id OID, name string) fixtures.Record {
		return Item(id, "filename", name, "contentType", "text/plain", "size", len(name), "_data", name)
	}
	s.Store("", Item(Page, "portal_type", "Call", "summary", Free+6, "attachments", Tuple{Free, PDFFile},
		"rows", Free+1, "__annotations__", Free+3),
		file(Free, "a.txt"), persistentList(Free+1, Dict{"cell", Free + 2, "note", Dict{"_raw_holder", PageText}}),
		file(Free+2, "cell.csv"), SmallTree(Free+3, "plone.scale", Free+4, "tile", Free+5),
		file(Free+4, "scale.png"), file(Free+5, "tile.png"), file(Free+6, "summary.txt"),
		SmallTree(NewsTree, "page", Page))

	files, _, err := s.Dump("/Plone/news", "", OnlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{
		"out/page.txt":                         "summary.txt",
		"out/page.attachments.1.txt":           "a.txt",
		"out/page.attachments.2.pdf":           s.PDFText(),
		"out/page.rows.1":                      "<p>one</p>",
		"out/page.rows.2.csv":                  "cell.csv",
		"out/page.__annotations__[tile].1.png": "tile.png",
	}, files)
	total := 0
	for _, text := range files {
		total += len(text)
	}
	require.EqualValues(t, total, *s.List("/Plone/news").Items[0].Size)

	files, d, err := s.Dump("/Plone/news/page", "", OnlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": "summary.txt"}, files, "the only field stays the item's file")
	require.Contains(t, fmt.Sprint(d.Warnings), "it also has --field attachments.2")
	files, _, err = s.Dump("/Plone/news/page", "attachments.2", OnlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": s.PDFText()}, files)
}

func TestTheContainersOfZopeContainerHaveTheirChildren(t *testing.T) {
	for _, state := range []Dict{{"_data", Free + 1, "_order", Free + 2}, {"_SampleContainer__data", Free + 1}} {
		s := NewSite(t)
		s.Store("", Mapping(0, "docs", Free), Item(Free, state...), Mapping(Free+1, "lease", PDFBlob),
			persistentList(Free+2, "lease"))
		require.True(t, s.List("/").Items[0].IsContainer)
		require.Equal(t, "/docs/lease", s.List("/docs/lease").Items[0].Path)
		files, _, err := s.Dump("/", "", OnlyFile)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"out/docs/lease": s.PDFText()}, files)

		s.Store("remover", Mapping(Free+1))
		rows, _ := s.Removed("/")
		require.Contains(t, rows, `/docs/lease by "remover" moved false`)
	}
}
