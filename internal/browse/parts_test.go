package browse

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
	"zodbrepl/internal/browse/content"
)

func bucket(id oid, items ...any) fixtures.Record {
	return object(id, "BTrees.OOBTree\nOOBucket", tuple{tuple(items)})
}

func tree(id oid, children ...any) fixtures.Record {
	return object(id, "BTrees.OOBTree\nOOBTree", tuple{tuple(children), children[0]})
}

func persistentList(id oid, elements ...any) fixtures.Record {
	return object(id, "persistent.list\nPersistentList", dict{"data", tuple(elements)})
}

// history returns the user and the changed attributes of each revision, and the warnings.
func (s *site) history(path string) (rows []string, warnings string) {
	o, err := History(s.T.Context(), s.ask(path, onlyFile))
	require.NoError(s.T, cmp.Or(err, o.Err()))
	for _, r := range o.Revisions {
		rows = append(rows, fmt.Sprint(r.User, " ", r.Changed))
	}
	return rows, strings.Join(o.Warnings, "\n")
}

func (s *site) editor(path string) string { return s.list(path, onlyFile).Items[0].LastChange.User }

func TestEveryCommandTakesTheSameObjectsForAnItem(t *testing.T) {
	const a, b, c = free, free + 1, free + 2
	large := strings.Repeat("x", 50_000)
	for name, test := range map[string]struct {
		attributes dict
		records    []fixtures.Record
		change     fixtures.Record
		changed    string // "": the object is another's
	}{
		"a bucket": {dict{"_users", a}, []fixtures.Record{tree(a, b, "m", c), bucket(b), bucket(c)},
			bucket(c, "x", large), "_users"},
		"a row in a list": {dict{"rows", a}, []fixtures.Record{persistentList(a, b), item(b)},
			item(b, "x", large), "rows"},
		"an annotation": {dict{"__annotations__", a}, []fixtures.Record{smallTree(a, "tile", b), mapping(b)},
			mapping(b, "x", large), "__annotations__[tile]"},
		"an object that names it as its parent": {dict{"talk", a},
			[]fixtures.Record{persistentList(a, b), item(b, "__parent__", page, "_plone.uuid", "u")},
			item(b, "__parent__", page, "_plone.uuid", "u", "x", large), "talk"},
		"an item with a UID": {dict{"related", a},
			[]fixtures.Record{persistentList(a, pdf), item(pdf, "_plone.uuid", "u")},
			item(pdf, "_plone.uuid", "u", "x", large), ""},
		"an object with another parent": {dict{"related", a},
			[]fixtures.Record{persistentList(a, b), item(b, "__parent__", pdf), item(pdf, "own", b)},
			item(b, "__parent__", pdf, "x", large), ""},
	} {
		t.Run(name, func(t *testing.T) {
			const path = "/Plone/news/page"
			s := newSite(t)
			s.commit("anna", append(test.records, item(page, test.attributes...))...)
			s.commit("ben", test.change)

			rows, warnings := s.history(path)
			require.Empty(t, warnings)
			u, err := Measure(t.Context(), s.ask(path, onlyFile), ByPath, 1)
			require.NoError(t, err)
			whole, err := Measure(t.Context(), s.ask("/", onlyFile), ByPath, 3)
			require.NoError(t, err)

			if test.changed == "" {
				require.Equal(t, "anna", s.editor(path))
				require.NotContains(t, rows[0], "ben")
				require.Equal(t, "/Plone/news/a.pdf", whole.Groups[2].Name)
				return
			}
			require.Equal(t, "ben", s.editor(path))
			require.Equal(t, "ben ["+test.changed+"]", rows[0])
			require.Greater(t, u.Total.Current, int64(len(large)))
		})
	}
}

func TestACommentBelongsToItsItemAndNotToTheRegistriesOfTheSite(t *testing.T) {
	const talk, all, comment = free, free + 1, free + 2
	s := newSite(t)
	s.commit("anna", item(plone, "_tree", ploneTree, "_components", comment), item(page, "talk", talk),
		item(talk, "all", all), persistentList(all, comment), item(comment, "text", strings.Repeat("x", 50_000)))
	u, err := Measure(t.Context(), s.ask("/", onlyFile), ByPath, 3)
	require.NoError(t, err)
	require.Equal(t, "/Plone/news/page", u.Groups[2].Name)
	require.Greater(t, u.Groups[2].Size, int64(50_000))
}

func TestAMemberIsNoPartOfItsFolder(t *testing.T) {
	s := newSite(t)
	s.commit("anna", item(news, "_tree", newsTree, "default", page), tree(newsTree, free, "p", free+1),
		bucket(free, "a.pdf", pdf), bucket(free+1, "page", page))
	s.commit("ben", document("Second"))
	s.commit("carl", bucket(free))
	rows, _ := s.history("/Plone/news")
	require.Equal(t, []string{"carl [_tree]", "anna [_tree default]", "creator []"}, rows)
}

func TestPartsThatAreLeftOutAreNamed(t *testing.T) {
	s := newSite(t)
	var entries []any
	var records []fixtures.Record
	for i := range int(content.Thorough) + 1 {
		entries, records = append(entries, i, free+1+oid(i)), append(records, item(free+1+oid(i)))
	}
	s.commit("", append(records, smallTree(free, entries...), item(page, "_index", free))...)
	_, warnings := s.history("/Plone/news/page")
	require.Contains(t, warnings, "some parts of _index are left out")
	require.Contains(t, fmt.Sprint(s.list("/Plone/news").Warnings), "there may be a later change: page")

	s.commit("", smallTree(free, 1, oid(1<<40)))
	_, warnings = s.history("/Plone/news/page")
	require.Contains(t, warnings, "a part of _index is left out")

	s.commit("", item(page, "rows", free, "text", dict{"_raw_holder", pageText}))
	files, _, err := s.dump("/Plone/news/page", "", onlyFile)
	require.ErrorContains(t, err, "is missing", "damage in a field is no mere note")
	require.Equal(t, map[string]string{"out": "<p>one</p>"}, files)
}

func TestWithoutZopeTheItemsInAttributesAreNamed(t *testing.T) {
	s := newSite(t)
	s.commit("", mapping(0, "mixed", free), item(free, "file", pdfFile, "more", free+1), mapping(free+1))
	_, d, err := s.dump("/", "", onlyFile)
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(d.Warnings), "/mixed/more is left out")
	_, warnings := s.history("/mixed")
	require.Contains(t, warnings, "items of their own are left out: more")
}

func TestWithoutZopeALinkedObjectDoesNotBringAllThatItLeadsTo(t *testing.T) {
	const post, tag, posts, other = free, free + 1, free + 2, free + 3
	s := newSite(t)
	s.commit("anna", mapping(0, "post", post, "other", other), item(post, "tags", tuple{tag}),
		item(tag, "_posts", posts), persistentList(posts, post, other), item(other))
	s.commit("ben", item(other, "title", "edited"))
	rows, warnings := s.history("/post")
	require.Equal(t, []string{"anna []"}, rows)
	require.Contains(t, warnings, "some parts of tags are left out")
}

// dateTime returns the pickle of Zope's DateTime.
func dateTime(t time.Time) raw {
	seconds := binary.BigEndian.AppendUint64(nil, math.Float64bits(float64(t.Unix())))
	return raw("cDateTime.DateTime\nDateTime\n)\x81(G" + string(seconds) + "NNtb")
}

func TestAVisitIsNoEdit(t *testing.T) {
	const locks, notes, part, path = free, free + 1, free + 2, "/Plone/news/page"
	for name, visit := range map[string]struct {
		attributes dict
		records    []fixtures.Record
	}{
		"a lock": {dict{"_dav_writelocks", locks, "__annotations__", notes},
			[]fixtures.Record{mapping(locks), smallTree(notes, "plone.locking", part), mapping(part)}},
		"a scale": {dict{"__annotations__", notes},
			[]fixtures.Record{smallTree(notes, "plone.scale", part), mapping(part)}},
		"a comment": {dict{"__annotations__", notes},
			[]fixtures.Record{smallTree(notes, "plone.app.discussion:conversation", part), item(part)}},
	} {
		for _, changesText := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", changesText), func(t *testing.T) {
				s := newSite(t)
				modified := s.Clock.Add(time.Minute)
				state := dict{"title", "Edited", "modification_date", dateTime(modified), "text", pageText}
				edit := []fixtures.Record{item(page, state...)}
				if changesText {
					edit = append(edit, item(pageText, "value", "new"))
				}
				s.commit("author", edit...)
				s.Clock = s.Clock.Add(-time.Minute + time.Second)
				s.commit("visitor", append(visit.records, item(page, append(state, visit.attributes...)...))...)
				s.commit("visitor", visit.records[len(visit.records)-1])
				require.Equal(t, "author", s.editor(path))
				rows, _ := s.history(path)
				require.Len(t, rows, 4, "the history has each revision")

				s.backup()
				s.pack()
				o, err := History(t.Context(), s.ask(path))
				require.NoError(t, err)
				require.Equal(t, "author", o.Item.LastChange.User, "the backups have the edit")
				require.Empty(t, o.Warnings)
				l := s.list(path, onlyFile)
				if last := l.Items[0].LastChange; changesText {
					require.Equal(t, "author", last.User)
				} else {
					require.Equal(t, []any{"", modified}, []any{last.User, last.Time})
					require.Contains(t, fmt.Sprint(l.Warnings), "the user is not known")
				}

				state[1] = "Edited again"
				s.commit("reviewer", item(page, append(state, visit.attributes...)...))
				require.Equal(t, "reviewer", s.editor(path))
			})
		}
	}
}

func TestAUUIDHasItsLogin(t *testing.T) {
	const present, gone = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"
	const users, source, logins = free, free + 1, free + 2
	s := newSite(t)
	s.commit("admin", smallTree(ploneTree, "acl_users", users, "news", news), item(users, "source_users", source),
		item(source, "_userid_to_login", logins), smallTree(logins, present, "anna", gone, "ben"))
	s.commit("Plone "+gone, document("Second"))
	s.commit("Plone "+present, document("Third"), smallTree(logins, present, "anna"))

	o, err := History(t.Context(), s.ask("/Plone/news/page", onlyFile))
	require.NoError(t, err)
	require.Equal(t, "Plone "+present, o.Revisions[0].User, "scripts keep the user as it is stored")
	require.Equal(t, Logins{{"Plone " + present, "anna"}, {"Plone " + gone, "ben"}}, o.Logins)
	require.Equal(t, "Plone ben", o.Logins.Replace(o.Revisions[1].User))
	u, err := Measure(t.Context(), s.ask("/", onlyFile), ByUser, 9)
	require.NoError(t, err)
	require.Equal(t, o.Logins[:1], u.Logins)
}

func TestFilesInListsRowsAndAnnotationsAreDumped(t *testing.T) {
	s := newSite(t)
	file := func(id oid, name string) fixtures.Record {
		return item(id, "filename", name, "contentType", "text/plain", "size", len(name), "_data", name)
	}
	s.commit("", item(page, "portal_type", "Call", "summary", free+6, "attachments", tuple{free, pdfFile},
		"rows", free+1, "__annotations__", free+3),
		file(free, "a.txt"), persistentList(free+1, dict{"cell", free + 2, "note", dict{"_raw_holder", pageText}}),
		file(free+2, "cell.csv"), smallTree(free+3, "plone.scale", free+4, "tile", free+5),
		file(free+4, "scale.png"), file(free+5, "tile.png"), file(free+6, "summary.txt"),
		smallTree(newsTree, "page", page))

	files, _, err := s.dump("/Plone/news", "", onlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{
		"out/page.txt":                         "summary.txt",
		"out/page.attachments.1.txt":           "a.txt",
		"out/page.attachments.2.pdf":           s.pdfText(),
		"out/page.rows.1":                      "<p>one</p>",
		"out/page.rows.2.csv":                  "cell.csv",
		"out/page.__annotations__[tile].1.png": "tile.png",
	}, files)
	total := 0
	for _, text := range files {
		total += len(text)
	}
	require.EqualValues(t, total, *s.list("/Plone/news").Items[0].Size)

	files, d, err := s.dump("/Plone/news/page", "", onlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": "summary.txt"}, files, "the only field stays the item's file")
	require.Contains(t, fmt.Sprint(d.Warnings), "it also has --field attachments.2")
	files, _, err = s.dump("/Plone/news/page", "attachments.2", onlyFile)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"out": s.pdfText()}, files)
}

func TestTheContainersOfZopeContainerHaveTheirChildren(t *testing.T) {
	for _, state := range []dict{{"_data", free + 1, "_order", free + 2}, {"_SampleContainer__data", free + 1}} {
		s := newSite(t)
		s.commit("", mapping(0, "docs", free), item(free, state...), mapping(free+1, "lease", pdfBlob),
			persistentList(free+2, "lease"))
		require.True(t, s.list("/").Items[0].IsContainer)
		require.Equal(t, "/docs/lease", s.list("/docs/lease").Items[0].Path)
		files, _, err := s.dump("/", "", onlyFile)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"out/docs/lease": s.pdfText()}, files)

		s.commit("remover", mapping(free+1))
		rows, _ := s.removed("/")
		require.Contains(t, rows, `/docs/lease by "remover" moved false`)
	}
}
