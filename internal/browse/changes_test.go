package browse

import (
	"cmp"
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/testing/testkit"
)

// changes returns the result of Changes, which must have passed on each row once.
func (s *site) changes(path string, after filestorage.TID, change ...func(*Request)) Listing {
	s.T.Helper()
	var passed []ChangedItem
	r := s.ask(path, append(change, since(after))...)
	l, err := Changes(s.T.Context(), r, func(_ *Listing, rows []ChangedItem) error {
		passed = append(passed, rows...)
		return nil
	})
	require.NoError(s.T, err)
	require.ElementsMatch(s.T, l.Changed, passed)
	return l
}

// randomHistory has three packs. Unless hasGaps is set, each transaction is in a backup.
func randomHistory(t *testing.T, seed uint64, hasGaps bool) *editedSite {
	e := newEditedSite(newSite(t), seed)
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
		var a Answer
		s := newSearch(e.ask(path), &a)
		s.goesOn = true
		require.NoError(t, s.once(e.T.Context(), func(*timeline.File, *graph.Found) error { return nil }), row)
		require.Equal(t, row.OID, a.OID, path)
	}
}

func TestChangesAcrossPacksAreThoseOfTheWholeHistory(t *testing.T) {
	testkit.Check(t, 50, func(rt *rapid.T) {
		e := randomHistory(t, rapid.Uint64().Draw(rt, "seed"), false)
		for range 6 {
			first, last := e.rng.IntN(len(e.states)), len(e.states)-1
			var options []func(*Request)
			if e.rng.IntN(3) == 0 {
				last = first + e.rng.IntN(last-first+1)
				options = append(options, at(e.states[last].tid))
			}
			p := e.period(first, last)

			path, target := "", 0
			if e.rng.IntN(2) == 0 { // any path that an item had in the period
				then := p.states[e.rng.IntN(len(p.states))]
				target = e.choose(then, func(int) bool { return true })
				path = then.path(target)
			}

			l := e.changes(path, p.first.tid, options...)
			require.Equal(rt, changeLines(p.rows(target)), changeLines(l.Changed), "%d to %d %s", first, last, path)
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
			var options []func(*Request)
			if e.rng.IntN(2) == 0 {
				options = append(options, onlyFile)
			}

			l, want := e.changes("", p.first.tid, options...), p.rows(0)
			if l.Since == 0 {
				require.Equal(rt, changeLines(want), changeLines(l.Changed))
				continue
			}
			require.Contains(rt, l.Warnings[0], tidText(l.Since))

			kinds := map[string]string{}
			for _, row := range l.Changed {
				kinds[row.Path] = row.Kind
			}
			for i, it := range p.last.items {
				row := p.row(i)
				if it.isGone {
					continue
				}
				require.NotEqual(rt, Deleted, kinds[row.Path], row.Path)
				require.True(rt, kinds[row.Path] != Created || row.Kind == Created, row.Path)
				require.True(rt, kinds[row.Path] != Changed || row.Kind != Created, row.Path)
				isEdited := row.Kind == Created || slices.ContainsFunc(row.Changed, func(f string) bool {
					return f != "title" // a title may have returned to that of the last backup
				})
				require.True(rt, kinds[row.Path] != "" || !isEdited, row.Path)
			}
		}
	})
}

func TestAChangeOfAnyPartIsFound(t *testing.T) {
	const notes, bucket, field, part, other = free, free + 1, free + 2, free + 3, free + 4
	const ofArchetypes = "Archetypes.storage.AnnotationStorage-"
	annotated := item(page, "portal_type", "Document", "_at_uid", "a", "__annotations__", notes)
	tree := object(notes, "BTrees.OOBTree\nOOBTree", tuple{tuple{bucket}, bucket})
	having := func(key string, value any) fixtures.Record {
		return object(bucket, "BTrees.OOBTree\nOOBucket", tuple{tuple{key, value}})
	}
	blob := object(part, "ZODB.blob\nBlob", nil)
	text := func(words string) fixtures.Record {
		return item(field, "raw", words, "size", 1, "mimetype", "text/html")
	}
	holding := func(id oid) fixtures.Record { return item(id, "portal_type", "Document", "rows", field) }

	for name, c := range map[string]struct {
		before []fixtures.Record
		edit   fixtures.Record
		want   []string
	}{
		"a blob of Archetypes": {[]fixtures.Record{annotated, tree, item(field, "blob", part), blob,
			having(ofArchetypes+"file", field)}, blob,
			[]string{"changed /Plone/news/page [editor] [file]"}},
		"a text of Archetypes": {[]fixtures.Record{annotated, tree, text("a"),
			having(ofArchetypes+"text", field)}, text("b"),
			[]string{"changed /Plone/news/page [editor] [__annotations__[" + ofArchetypes + "text]]"}},
		"a plain annotation": {[]fixtures.Record{annotated, tree, having("a", 1)}, having("a", 2),
			[]string{"changed /Plone/news/page [editor] [__annotations__[a]]"}},
		"no portlet": {[]fixtures.Record{annotated, tree, having("plone.portlets.contextassignments", field),
			mapping(field)}, mapping(field, "a", 1), nil},
		"no order of a folder": {[]fixtures.Record{annotated, tree, having("plone.folder.ordered.order", 1)},
			having("plone.folder.ordered.order", 2), nil},
		"a part that two items have": {[]fixtures.Record{holding(page), holding(pdf), item(field, "_blob", part),
			blob}, blob,
			[]string{"changed /Plone/news/a.pdf [editor] [rows]", "changed /Plone/news/page [editor] [rows]"}},
		"an item that two folders have": {[]fixtures.Record{smallTree(ploneTree, "a", other, "news", news),
			item(other, "_tree", field), smallTree(field, "b", notes), item(notes, "_tree", part),
			smallTree(part, "link", page)}, item(pageText, "value", "two"),
			[]string{"changed /Plone/a/b/link [editor] [text]"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			after := s.commit("creator", c.before...)
			s.commit("editor", c.edit)
			require.Equal(t, c.want, changeLines(s.changes("", after, onlyFile).Changed))
		})
	}
}

func TestChangesInAContainerOfAnUnknownLayoutGetANote(t *testing.T) {
	s := newSite(t)
	inner := func(title string) fixtures.Record {
		return item(free+2, "portal_type", "Document", "id", "inner", "title", title, "__parent__", page)
	}
	after := s.commit("creator", item(page, "portal_type", "Shelf", "_shelf", free), inner("First"),
		object(free, "BTrees.OOBTree\nOOBTree", tuple{tuple{free + 1}, free + 1}),
		object(free+1, "BTrees.OOBTree\nOOBucket", tuple{tuple{"inner", free + 2}}))
	s.commit("editor", inner("Second"))

	require.Regexp(t, "/Plone/news/page has an unknown layout.* _shelf", s.changes("", after, onlyFile).Warnings)
}

func TestOnlyTheItemsNearAChangeAreVisited(t *testing.T) {
	s := newSite(t)
	entries, records := []any{"page", page}, []fixtures.Record{}
	for i := range oid(100) {
		id := free + 3*i
		entries = append(entries, "page"+id.String(), id)
		records = append(records, item(id, "__parent__", news, "file", id+1), item(id+1, "_blob", id+2), item(id+2))
	}
	r := s.ask("", onlyFile)
	r.Since = s.commit("creator", append(records, smallTree(newsTree, entries...))...)
	s.commit("editor", item(pageText, "value", "two"), item(news, "_tree", newsTree, "title", "News"))

	search := newWorkSearch(r, &Answer{}, maxChangedItems)
	require.NoError(t, r.Each(t.Context(), func(f *timeline.File) (bool, error) {
		w, err := newWindow(t.Context(), f.View, r.Since)
		require.NoError(t, err)
		return false, search.read(t.Context(), w)
	}))
	require.Equal(t, 2, search.rows)
	require.EqualValues(t, 4, search.visited, "the page and its containers")
}

// threeChains has a deletion in the oldest chain, an edit in the next one, and a new item in Data.fs.
func threeChains(t *testing.T) (s *site, before []filestorage.TID) {
	s = newSite(t)
	for _, records := range [][]fixtures.Record{{smallTree(newsTree, "page", page)}, {document("Second")}} {
		before = append(before, s.G.LastTID())
		s.commit("editor", records...)
		s.backup()
		s.pack()
	}
	before = append(before, s.G.LastTID())
	s.commit("author", smallTree(newsTree, "new", free, "page", page), zopeFile(free, 1, "x"))
	return s, before
}

func TestChangesReadNoChainBeforeThePeriod(t *testing.T) {
	s, before := threeChains(t)
	for i, after := range before {
		require.Len(t, s.changes("", after).Changed, 3-i)
		require.Equal(t, 2-i, s.chains)
	}

	_, err := Changes(t.Context(), s.ask("/Plone/nwes", since(before[1])), nil)
	require.ErrorIs(t, err, timeline.ErrNotFound)
	require.ErrorContains(t, err, `"news"`)
	require.Equal(t, 1, s.chains)
}

func TestInterruptedChangesKeepWhatIsKnown(t *testing.T) {
	s, before := threeChains(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var batches [][]string
	l, err := Changes(ctx, s.ask("", since(before[0])), func(_ *Listing, rows []ChangedItem) error {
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
	s := newSite(t)
	s.backup()
	after := s.G.LastTID()
	s.commit("lost", document("Second"), smallTree(newsTree, "page", page))
	s.commit("editor", document("Third"), smallTree(newsTree, "new", free, "page", page), zopeFile(free, 1, "x"))
	s.pack()

	l := s.changes("", after)
	require.Equal(t, []string{"changed /Plone/news/page [editor] [title]", "created /Plone/news/new [editor] []",
		"deleted /Plone/news/a.pdf [] []"}, changeLines(l.Changed))
	require.Equal(t, []filestorage.TID{after, s.G.LastTID()}, []filestorage.TID{l.Changed[0].LastTID, l.Since})
	require.Contains(t, changeLines(s.changes("", after+1).Changed), "unknown /Plone/news/new [editor] []")
}

func TestAnAbandonedHistoryIsNoPartOfThePeriod(t *testing.T) {
	former := newSite(t)
	r := former.ask("", onlyFile, since(former.G.LastTID()))
	common := former.commit("editor", document("Second"))
	former.commit("editor", document("Lost"))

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
	s := newSite(t)
	after := s.commit("editor", object(page, "site\nItem", raw("\xff")))
	s.commit("editor", document("Second"))

	l := s.changes("", after, onlyFile)
	require.Equal(t, []string{"unknown /Plone/news/page [editor] []"}, changeLines(l.Changed))
	require.Error(t, l.Err())
}

func TestAPathIsNotLimitedByChangesElsewhere(t *testing.T) {
	defer func(limit int) { maxChanges = limit }(maxChanges)
	maxChanges = 1
	s := newSite(t)
	after := s.G.LastTID()
	s.commit("editor", document("Second"), smallTree(ploneTree, "a", free, "b", free+1, "news", news),
		zopeFile(free, 1, "x"), zopeFile(free+1, 1, "x"))

	require.ErrorContains(t, new(s.changes("", after)).Err(), "only 1 items")
	l := s.changes("/Plone/news", after)
	require.Equal(t, []string{"changed /Plone/news/page [editor] [title]"}, changeLines(l.Changed))
	require.NoError(t, l.Err())
}

func TestAnItemThatLeftAPathIsNotDroppedSilently(t *testing.T) {
	defer func(limit int) { maxChanges = limit }(maxChanges)
	maxChanges = 1
	s := newSite(t)
	after := s.G.LastTID()
	s.commit("editor", smallTree(ploneTree, "news", news, "page", page), smallTree(newsTree, "a.pdf", pdf))
	s.backup()
	s.pack()
	s.commit("editor", document("Second"), smallTree(ploneTree, "a", free, "news", news, "page", page),
		zopeFile(free, 1, "x"))

	require.ErrorIs(t, new(s.changes("/Plone/news", after)).Err(), errTooManyOutside)
}

func TestNothingIsBelowAPartOfAnItem(t *testing.T) {
	s := newSite(t)
	require.Contains(t, s.changes("", s.G.LastTID(), byOID(pageText)).Warnings[0], "no folder has oid 0x7")
}
