package period

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// changesOf returns the result of List, which must have passed on each row once.
func changesOf(s *Site, path string, after filestorage.TID, change ...func(*browse.Request)) Listing {
	s.T.Helper()
	var passed []ChangedItem
	r := s.Ask(path, append(change, Since(after))...)
	l, err := List(s.T.Context(), r, func(_ *Listing, rows []ChangedItem) error {
		passed = append(passed, rows...)
		return nil
	})
	require.NoError(s.T, err)
	require.ElementsMatch(s.T, l.Changed, passed)
	return l
}

// randomHistory has three packs. Unless hasGaps is set, each transaction is in a backup.
func randomHistory(t *testing.T, seed uint64, hasGaps bool) *editedSite {
	e := newEditedSite(NewSite(t), seed)
	for range 3 {
		for n := range 12 {
			e.step()
			if hasGaps && n == 5 {
				e.Backup()
			}
		}
		e.packOnce(!hasGaps)
	}
	for range 8 {
		e.step()
	}
	e.Backup()
	return e
}

// requireFound requires that the paths of a row lead a search to its item.
func (e *editedSite) requireFound(t require.TestingT, row ChangedItem) {
	for _, path := range []string{row.Path, cmp.Or(row.FormerPath, row.Path)} {
		var a browse.Answer
		s := browse.NewSearch(e.Ask(path), &a)
		s.GoesOn = true
		require.NoError(t, s.Once(e.T.Context(), func(*timeline.File, *graph.Found) error { return nil }), row)
		require.Equal(t, row.OID, a.OID, path)
	}
}

func TestChangesAcrossPacksAreThoseOfTheWholeHistory(t *testing.T) {
	testkit.Check(t, 50, func(rt *rapid.T) {
		e := randomHistory(t, rapid.Uint64().Draw(rt, "seed"), false)
		for range 6 {
			first, last := e.rng.IntN(len(e.states)), len(e.states)-1
			var options []func(*browse.Request)
			if e.rng.IntN(3) == 0 {
				last = first + e.rng.IntN(last-first+1)
				options = append(options, At(e.states[last].tid))
			}
			p := e.period(first, last)

			path, target := "", 0
			if e.rng.IntN(2) == 0 { // any path that an item had in the period
				then := p.states[e.rng.IntN(len(p.states))]
				target = e.choose(then, func(int) bool { return true })
				path = then.path(target)
			}

			l := changesOf(e.Site, path, p.first.tid, options...)
			require.Equal(rt, changeLines(p.rows(target)), changeLines(l.Changed), "%d to %d %s", first, last, path)
			require.Equal(rt, actionLines(p.rows(target)), actionLines(l.Changed), "%d to %d %s", first, last, path)
			require.Empty(rt, l.Problems)
			require.Zero(rt, l.Since)
			if options == nil && len(l.Changed) > 0 {
				e.requireFound(rt, l.Changed[e.rng.IntN(len(l.Changed))])
			}
		}
	})
}

func TestChangesClaimNothingThatNoBackupShows(t *testing.T) {
	testkit.Check(t, 25, func(rt *rapid.T) {
		e := randomHistory(t, rapid.Uint64().Draw(rt, "seed"), true)
		for range 6 {
			p := e.period(e.rng.IntN(len(e.states)), len(e.states)-1)
			var options []func(*browse.Request)
			if e.rng.IntN(2) == 0 {
				options = append(options, OnlyFile)
			}

			l, want := changesOf(e.Site, "", p.first.tid, options...), p.rows(0)
			if l.Since == 0 {
				require.Equal(rt, changeLines(want), changeLines(l.Changed))
				continue
			}
			require.ErrorContains(rt, l.Err(), browse.TIDText(l.Since))

			kinds := map[string]string{}
			for _, row := range l.Changed {
				kinds[row.Path] = row.Kind
			}
			for i, it := range p.last.items {
				row := p.row(i)
				if it.isGone {
					continue
				}
				require.NotEqual(rt, browse.Deleted, kinds[row.Path], row.Path)
				require.True(rt, kinds[row.Path] != browse.Created || row.Kind == browse.Created, row.Path)
				require.True(rt, kinds[row.Path] != browse.Changed || row.Kind != browse.Created, row.Path)
				isEdited := row.Kind == browse.Created || slices.ContainsFunc(row.Changed, func(f string) bool {
					return f != "title" // a title may have returned to that of the last backup
				})
				require.True(rt, kinds[row.Path] != "" || !isEdited, row.Path)
			}
		}
	})
}

func TestAChangeOfAnyPartIsFound(t *testing.T) {
	const notes, bucket, field, part, other = Free, Free + 1, Free + 2, Free + 3, Free + 4
	const ofArchetypes = "Archetypes.storage.AnnotationStorage-"
	annotated := Item(Page, "portal_type", "Document", "_at_uid", "a", "__annotations__", notes)
	tree := Object(notes, "BTrees.OOBTree\nOOBTree", Tuple{Tuple{bucket}, bucket})
	having := func(key string, value any) fixtures.Record {
		return Object(bucket, "BTrees.OOBTree\nOOBucket", Tuple{Tuple{key, value}})
	}
	blob := Object(part, "ZODB.blob\nBlob", nil)
	text := func(words string) fixtures.Record {
		return Item(field, "raw", words, "size", 1, "mimetype", "text/html")
	}
	holding := func(id OID) fixtures.Record { return Item(id, "portal_type", "Document", "rows", field) }
	relation := func(target int) fixtures.Record {
		return Object(field, "z3c.relationfield.relation\nRelationValue", Dict{"__parent__", Page, "to_id", target})
	}

	for name, c := range map[string]struct {
		before []fixtures.Record
		edit   fixtures.Record
		want   []string
	}{
		"a blob of Archetypes": {[]fixtures.Record{annotated, tree, Item(field, "blob", part), blob,
			having(ofArchetypes+"file", field)}, blob,
			[]string{"changed /Plone/news/page [editor] [file]"}},
		"a text of Archetypes": {[]fixtures.Record{annotated, tree, text("a"),
			having(ofArchetypes+"text", field)}, text("b"),
			[]string{"changed /Plone/news/page [editor] [__annotations__[" + ofArchetypes + "text]]"}},
		"a plain annotation": {[]fixtures.Record{annotated, tree, having("a", 1)}, having("a", 2),
			[]string{"changed /Plone/news/page [editor] [__annotations__[a]]"}},
		"a row in a list": {[]fixtures.Record{holding(Page), Item(field, "data", Tuple{part}), Mapping(part)},
			Mapping(part, "cell", 1), []string{"changed /Plone/news/page [editor] [rows]"}},
		"deep in an annotation": {[]fixtures.Record{annotated, tree, having("form", field), Mapping(field, "a", part),
			SmallTree(part, 1, other), Mapping(other)}, Mapping(other, "answer", 1),
			[]string{"changed /Plone/news/page [editor] [__annotations__[form]]"}},
		"the target of a relation": {[]fixtures.Record{holding(Page), relation(1)}, relation(2),
			[]string{"changed /Plone/news/page [editor] [rows]"}},
		"no relation that is stored again": {[]fixtures.Record{holding(Page), relation(1)}, relation(1), nil},
		"no comment": {[]fixtures.Record{annotated, tree, having("plone.app.discussion:conversation", field),
			Mapping(field, "a", part), Item(part)}, Item(part, "text", "a"), nil},
		"nothing that Plone writes for itself": {[]fixtures.Record{Item(Page)}, Item(Page, "_old_path", Tuple{"a"},
			"version_id", 1, "location_id", 0, "cmf_uid", 1, "_uid_counter", 1, "modification_date", 1), nil},
		"no portlet": {[]fixtures.Record{annotated, tree, having("plone.portlets.contextassignments", field),
			Mapping(field)}, Mapping(field, "a", 1), nil},
		"no order of a folder": {[]fixtures.Record{annotated, tree, having("plone.folder.ordered.order", 1)},
			having("plone.folder.ordered.order", 2), nil},
		"a part that two items have": {[]fixtures.Record{holding(Page), holding(PDF), Item(field, "_blob", part),
			blob}, blob,
			[]string{"changed /Plone/news/a.pdf [editor] [rows]", "changed /Plone/news/page [editor] [rows]"}},
		"an item that two folders have": {[]fixtures.Record{SmallTree(PloneTree, "a", other, "news", News),
			Item(other, "_tree", field), SmallTree(field, "b", notes), Item(notes, "_tree", part),
			SmallTree(part, "link", Page)}, Item(PageText, "value", "two"),
			[]string{"changed /Plone/a/b/link [editor] [text]"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			after := s.Store("creator", c.before...)
			s.Store("editor", c.edit)
			require.Equal(t, c.want, changeLines(changesOf(s, "", after, OnlyFile).Changed))
		})
	}
}

func TestWithoutZopeAChangeIsListedOrANoteSaysWhereItMayBe(t *testing.T) {
	const it, a, b = Free, Free + 1, Free + 2
	values := func(last int) fixtures.Record {
		var entries []any
		for key := range content.MaxEntries {
			entries = append(entries, key, 0)
		}
		return SmallTree(it, append(entries, content.MaxEntries, last)...)
	}

	for name, c := range map[string]struct {
		before []fixtures.Record
		edit   fixtures.Record
		want   string
	}{
		"a name of Plone": {[]fixtures.Record{Item(it)}, Item(it, "version_id", 1), "/it [editor] [version_id]"},
		"a deep part": {[]fixtures.Record{Item(it, "_rows", Tuple{a}), Mapping(a, "b", b), Mapping(b)},
			Mapping(b, "c", 1), "/it [editor] [_rows]"},
		"a part that may be another's": {[]fixtures.Record{Item(it, "_a", a), Item(a, "b", b), Item(b)},
			Item(b, "c", 1), "/it may have changes that are not listed: some parts of _a"},
		"a late entry": {[]fixtures.Record{values(0)}, values(1),
			"/it may have changes that are not listed: only its first 1000 entries"},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			after := s.Store("creator", append(c.before, Mapping(0, "it", it))...)
			s.Store("editor", c.edit)
			l := changesOf(s, "", after, OnlyFile)
			require.Contains(t, fmt.Sprint(changeLines(l.Changed), l.Warnings), c.want)
		})
	}
}

func TestAnInterruptionAtAnyReadInventsNoEdit(t *testing.T) {
	s := NewSite(t)
	after := s.G.LastTID()
	s.Store("editor", Document("Second"))
	s.BackupAll()
	s.Pack()
	s.Store("author", Item(PageText, "value", "two"))

	for checks := int64(0); ; checks++ {
		l, err := List(EndingAfter(t, checks), s.Ask("", Since(after)),
			func(*Listing, []ChangedItem) error { return nil })
		if err != nil || len(l.Changed) == 0 {
			continue
		}
		row := l.Changed[0]
		require.Contains(t, row.Changed, "text", checks)
		require.Subset(t, []string{"text", "title"}, row.Changed, checks)
		if l.Err() == nil {
			return
		}
	}
}

func TestChangesInAContainerOfAnUnknownLayoutGetANote(t *testing.T) {
	s := NewSite(t)
	inner := func(title string) fixtures.Record {
		return Item(Free+2, "portal_type", "Document", "id", "inner", "title", title, "__parent__", Page)
	}
	after := s.Store("creator", Item(Page, "portal_type", "Shelf", "_shelf", Free), inner("First"),
		Object(Free, "BTrees.OOBTree\nOOBTree", Tuple{Tuple{Free + 1}, Free + 1}),
		Object(Free+1, "BTrees.OOBTree\nOOBucket", Tuple{Tuple{"inner", Free + 2}}))
	s.Store("editor", inner("Second"))

	require.Regexp(t, "/Plone/news/page has an unknown layout.* _shelf", changesOf(s, "", after, OnlyFile).Warnings)
}

func TestOnlyTheItemsNearAChangeAreVisited(t *testing.T) {
	s := NewSite(t)
	entries, records := []any{"page", Page}, []fixtures.Record{}
	for i := range OID(100) {
		id := Free + 3*i
		entries = append(entries, "page"+id.String(), id)
		records = append(records, Item(id, "__parent__", News, "file", id+1), Item(id+1, "_blob", id+2), Item(id+2))
	}
	r := s.Ask("", OnlyFile)
	r.Since = s.Store("creator", append(records, SmallTree(NewsTree, entries...))...)
	s.Store("editor", Item(PageText, "value", "two"), Item(News, "_tree", NewsTree, "title", "News"))

	search := newWorkSearch(r, &browse.Answer{}, maxChangedItems)
	require.NoError(t, r.Each(t.Context(), func(f *timeline.File) (bool, error) {
		w, err := newWindow(t.Context(), f.View, r.Since)
		require.NoError(t, err)
		return false, search.read(t.Context(), w)
	}))
	require.Equal(t, 2, search.rows)
	require.EqualValues(t, 4, search.visited, "the page and its containers")
}

// threeChains has a deletion in the oldest chain, an edit in the next one, and a new item in Data.fs.
func threeChains(t *testing.T) (s *Site, before []filestorage.TID) {
	s = NewSite(t)
	for _, records := range [][]fixtures.Record{{SmallTree(NewsTree, "page", Page)}, {Document("Second")}} {
		before = append(before, s.G.LastTID())
		s.Store("editor", records...)
		s.BackupAll()
		s.Pack()
	}
	before = append(before, s.G.LastTID())
	s.Store("author", SmallTree(NewsTree, "new", Free, "page", Page), ZopeFile(Free, 1, "x"))
	return s, before
}

func TestChangesReadNoChainBeforeThePeriod(t *testing.T) {
	s, before := threeChains(t)
	for i, after := range before {
		require.Len(t, changesOf(s, "", after).Changed, 3-i)
		require.Equal(t, 2-i, s.Chains)
	}

	_, err := List(t.Context(), s.Ask("/Plone/nwes", Since(before[1])), nil)
	require.ErrorIs(t, err, timeline.ErrNotFound)
	require.ErrorContains(t, err, `"news"`)
	require.Equal(t, 1, s.Chains)
}

func TestInterruptedChangesKeepWhatIsKnown(t *testing.T) {
	s, before := threeChains(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var batches [][]string
	l, err := List(ctx, s.Ask("", Since(before[0])), func(_ *Listing, rows []ChangedItem) error {
		batches = append(batches, changeLines(rows))
		cancel()
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, [][]string{{"created /Plone/news/new [author] []"},
		{"unknown /Plone/news [editor] []", "unknown /Plone/news/page [editor] []"}}, batches)
	require.ErrorIs(t, l.Err(), context.Canceled)
	require.Equal(t, before[2], l.Since)
}

func TestChangesInAGapAreFoundByItsTwoStates(t *testing.T) {
	s := NewSite(t)
	s.BackupAll()
	after := s.G.LastTID()
	s.Store("lost", Document("Second"), SmallTree(NewsTree, "page", Page))
	s.Store("editor", Document("Third"), SmallTree(NewsTree, "new", Free, "page", Page), ZopeFile(Free, 1, "x"))
	s.Pack()

	l := changesOf(s, "", after)
	require.Equal(t, []string{"changed /Plone/news/page [editor] [title]", "created /Plone/news/new [editor] []",
		"deleted /Plone/news/a.pdf [] []"}, changeLines(l.Changed))
	require.Equal(t, []filestorage.TID{after, s.G.LastTID()}, []filestorage.TID{l.Changed[0].LastTID, l.Since})
	require.Contains(t, changeLines(changesOf(s, "", after+1).Changed), "unknown /Plone/news/new [editor] []")
}

func TestAnAbandonedHistoryIsNoPartOfThePeriod(t *testing.T) {
	former := NewSite(t)
	r := former.Ask("", OnlyFile, Since(former.G.LastTID()))
	common := former.Store("editor", Document("Second"))
	former.Store("editor", Document("Lost"))

	require.NoError(t, r.Each(t.Context(), func(f *timeline.File) (bool, error) {
		for packedTo, continues := range map[filestorage.TID]bool{common: true, common + 1: false} {
			q := newChangeSearch(r, nil)
			q.work.windows, q.reached = 1, packedTo
			_, isNext, err := q.windowIn(t.Context(), f)
			require.NoError(t, err)
			require.Equal(t, continues, isNext)
		}
		return false, nil
	}))
}

func TestAnUnreadableEarlierStateIsNoCreation(t *testing.T) {
	s := NewSite(t)
	after := s.Store("editor", Object(Page, "site\nItem", Raw("\xff")))
	s.Store("editor", Document("Second"))

	l := changesOf(s, "", after, OnlyFile)
	require.Equal(t, []string{"unknown /Plone/news/page [editor] []"}, changeLines(l.Changed))
	require.Error(t, l.Err())
}

func TestAPathIsNotLimitedByChangesElsewhere(t *testing.T) {
	defer func(limit int) { maxChanges = limit }(maxChanges)
	maxChanges = 1
	s := NewSite(t)
	after := s.G.LastTID()
	s.Store("editor", Document("Second"), SmallTree(PloneTree, "a", Free, "b", Free+1, "news", News),
		ZopeFile(Free, 1, "x"), ZopeFile(Free+1, 1, "x"))

	require.ErrorContains(t, new(changesOf(s, "", after)).Err(), "only 1 items")
	l := changesOf(s, "/Plone/news", after)
	require.Equal(t, []string{"changed /Plone/news/page [editor] [title]"}, changeLines(l.Changed))
	require.NoError(t, l.Err())
}

func TestAnItemThatLeftAPathIsNotDroppedSilently(t *testing.T) {
	defer func(limit int) { maxChanges = limit }(maxChanges)
	maxChanges = 1
	s := NewSite(t)
	after := s.G.LastTID()
	s.Store("editor", SmallTree(PloneTree, "news", News, "page", Page), SmallTree(NewsTree, "a.pdf", PDF))
	s.BackupAll()
	s.Pack()
	s.Store("editor", Document("Second"), SmallTree(PloneTree, "a", Free, "news", News, "page", Page),
		ZopeFile(Free, 1, "x"))

	require.ErrorIs(t, new(changesOf(s, "/Plone/news", after)).Err(), errTooManyOutside)
}

func TestNothingIsBelowAPartOfAnItem(t *testing.T) {
	s := NewSite(t)
	require.Contains(t, changesOf(s, "", s.G.LastTID(), ByOID(PageText)).Warnings[0], "no folder has oid 0x7")
}
