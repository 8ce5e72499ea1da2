package browse

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/fixtures"
	"zodbrepl/internal/browse/changes"
	"zodbrepl/internal/browse/content"
	"zodbrepl/internal/browse/graph/graphtest"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/internal/text/worddiff"
)

// diffs returns the revisions of the page with their differences.
func (s *site) diffs(change ...func(*Request)) (all []Revision, o Object) {
	o, err := StreamHistory(s.T.Context(), s.ask("/Plone/news/page", change...), HistoryOptions{WithDiff: true,
		Each: func(_ *Object, some []Revision) error {
			all = append(all, some...)
			return nil
		}})
	require.NoError(s.T, err)
	return all, o
}

// lastDiff commits two states, and returns the differences of the second.
func (s *site) lastDiff(before, after []fixtures.Record) ([]changes.Difference, Object) {
	first := s.commit("", before...)
	s.commit("", after...)
	all, o := s.diffs(onlyFile, since(first))
	require.Len(s.T, all, 1)
	return all[0].Diff.Differences, o
}

// described returns a line for each difference.
func described(all []changes.Difference) (lines []string) {
	marks := map[string]string{worddiff.Same: "%s", worddiff.Removed: "[-%s-]", worddiff.Added: "{+%s+}"}
	for _, d := range all {
		words := ""
		for _, s := range d.Segments {
			words += fmt.Sprintf(marks[s.Kind], s.Text)
		}
		parts := slices.DeleteFunc([]string{d.Name(), d.Kind, d.Old, d.New, words, d.Note},
			func(part string) bool { return part == "" })
		lines = append(lines, strings.Join(parts, " | "))
	}
	return lines
}

func pyList(elements ...any) raw { return graphtest.List(elements...) }

// pageWith returns the page with some attributes, and the records among them.
func pageWith(attributes ...any) (records []fixtures.Record) {
	var own []any
	for _, a := range attributes {
		if r, ok := a.(fixtures.Record); ok {
			records = append(records, r)
		} else {
			own = append(own, a)
		}
	}
	return append(records, item(page, own...))
}

func richText(text string) []fixtures.Record {
	return pageWith("text", dict{"_raw_holder", pageText, "_mimeType", "text/html"}, item(pageText, "value", text))
}

func slate(children ...any) dict {
	return dict{"@type", "slate", "plaintext", fmt.Sprint(children...),
		"value", pyList(dict{"type", "p", "children", pyList(children...)})}
}

func words(text string) dict { return slate(dict{"text", text}) }

func volto(layout string, blocks ...any) dict {
	var ids []any
	for id := range strings.FieldsSeq(layout) {
		ids = append(ids, id)
	}
	return dict{"blocks", dict(blocks), "blocks_layout", dict{"items", pyList(ids...)}}
}

func TestEachKindOfChangeIsShown(t *testing.T) {
	const a, b, c = free, free + 1, free + 2
	filler := strings.Repeat("some filler. ", 1000)
	link := func(url string) dict {
		return slate(dict{"type", "link", "data", dict{"url", url}, "children", pyList(dict{"text", "here"})})
	}
	file := func(name string, size int) []fixtures.Record {
		return pageWith("file", a,
			item(a, "filename", name, "contentType", "image/png", "size", size, "_blob", pdfBlob))
	}
	history := func(states ...any) []fixtures.Record {
		for i, state := range states {
			states[i] = dict{"review_state", state}
		}
		return pageWith("workflow_history", a, mapping(a, "simple", tuple(states)))
	}
	moment := func(micros int) raw {
		return graphtest.Instance("DateTime.DateTime\nDateTime", tuple{micros, 0, "UTC"})
	}
	treeSet := func(last int) []fixtures.Record {
		return pageWith("ids", a, object(a, "BTrees.IIBTree\nIITreeSet", tuple{tuple{b, 5, c}, b}),
			object(b, "BTrees.IIBTree\nIISet", tuple{tuple{1, 2}, c}),
			object(c, "BTrees.IIBTree\nIISet", tuple{tuple{5, last}}))
	}
	newBlob := object(pdfBlob, "ZODB.blob\nBlob", nil)

	s := newSite(t)
	for _, test := range []struct {
		name          string
		before, after []fixtures.Record
		want          []string
	}{
		{"absent, empty and None differ", pageWith("a", "", "b", nil, "same", 1),
			pageWith("b", "", "c", "", "same", 1),
			[]string{`a | removed | ""`, `b | changed | None | ""`, `c | added | ""`}},
		{"the words of a rich text", richText("<p>a red car</p>"), richText("<p>a blue car</p>"),
			[]string{"text | changed | <p>a [-red-]{+blue+} car</p>"}},
		{"only a link", richText(`<a href="/x">go</a>`), richText(`<a href="/y">go</a>`),
			[]string{`text | changed | <a href="/[-x-]{+y+}">go</a>`}},
		{"the same text again", richText("x"), richText("x"), []string{"text | rewritten"}},
		{"far inside a long value", pageWith("a", dict{"k", filler + "old"}), pageWith("a", dict{"k", filler + "new"}),
			[]string{"a[k] | changed |  " + filler[:52] + "[-old-]{+new+}"}},
		{"Latin-1", pageWith("a", raw("U\x04K\xe4se"), "b", raw("U\x01\xe4")),
			pageWith("a", raw("U\x04K\xf6se"), "b", "ä"),
			[]string{`a | changed | "Käse" | "Köse"`, "b | changed | only the encoding differs: Latin-1 or UTF-8"}},
		{"normal forms", pageWith("a", "é"), pageWith("a", "e\u0301"),
			[]string{"a | changed | \"é\" | \"e\u0301\" | only the normal form of Unicode differs"}},
		{"times within a second", pageWith("a", moment(1)), pageWith("a", moment(2)), []string{`a | changed | ` +
			`1970-01-01 00:00:00.000001 UTC, zone "UTC" | 1970-01-01 00:00:00.000002 UTC, zone "UTC"`}},
		{"the class", pageWith(), []fixtures.Record{object(page, "site\nOther", dict{})},
			[]string{"(class) | changed | site.Item | site.Other"}},
		{"a bucket", pageWith("users", a, tree(a, b, "m", c), bucket(b, "ann", 1), bucket(c, "max", 1, "zoe", 1)),
			[]fixtures.Record{bucket(c, "max", 2, "sam", 1)},
			[]string{"users[max] | changed | 1 | 2", "users[sam] | added | 1", "users[zoe] | removed | 1"}},
		{"a set of BTrees", treeSet(6), treeSet(7),
			[]string{"ids | changed | IITreeSet(1, 2, 5, 6) | IITreeSet(1, 2, 5, 7)"}},
		{"the rows of a list", pageWith("a", pyList(dict{"n", 1}, dict{"n", 2}, dict{"n", 3})),
			pageWith("a", pyList(dict{"n", 2}, dict{"n", 4})),
			[]string{`a[0] | removed | {"n": 1}`, "a[1][n] | changed | 3 | 4"}},
		{"an annotation", pageWith("__annotations__", a, smallTree(a, "tile", b), mapping(b, "x", 1)),
			[]fixtures.Record{mapping(b, "x", 2), smallTree(a, "new", 1, "tile", b)},
			[]string{"__annotations__[new] | added | 1", "__annotations__[tile][x] | changed | 1 | 2"}},
		{"another item is not looked into", pageWith("to", a, item(a, "_plone.uuid", "a")),
			pageWith("to", b, item(b, "_plone.uuid", "b")), []string{"to | changed | <oid 0xb> | <oid 0xc>"}},
		{"a lock and a scale", pageWith(), pageWith("_dav_writelocks", dict{"token", filler}, "__annotations__",
			dict{"plone.scale", dict{"key", filler}}),
			[]string{"__annotations__[plone.scale] | added | image scales", "_dav_writelocks | added | a lock"}},
		{"a review state", history("private"), history("private", "published"), []string{
			`workflow_history[simple][review_state] | changed | "private" | "published"`,
			`workflow_history[simple][1] | added | {"review_state": "published"}`}},
		{"an upload", file("a.png", 5), append(file("b.png", 6), newBlob), []string{
			`file | changed | file("a.png", image/png, 5 B) | file("b.png", image/png, 6 B) | ` +
				"the content has changed"}},
		{"an upload of the same size", file("a.png", 5), []fixtures.Record{newBlob}, []string{
			`file | changed | file("a.png", image/png, 5 B) | file("a.png", image/png, 5 B) | ` +
				"new content was stored; its bytes are not compared"}},
		{"a renamed file", file("a.png", 5), file("b.png", 5), []string{
			`file | changed | file("a.png", image/png, 5 B) | file("b.png", image/png, 5 B) | ` +
				"the content is the same"}},
		{"a File of Zope", []fixtures.Record{zopeFile(page, 1, "\x00")}, []fixtures.Record{zopeFile(page, 1, "\x01")},
			[]string{"data | changed | file(application/x-any, 1 B) | file(application/x-any, 1 B) | " +
				"the content has changed"}},

		{"the words of a block", pageWith(volto("a b", "b", words("a red car"), "a", words("first"))...),
			pageWith(volto("a b", "b", words("a blue car"), "a", words("first"))...),
			[]string{"blocks[block 2, slate][value] | changed | <p>a [-red-]{+blue+} car</p>"}},
		{"the target of a link", pageWith(volto("a", "a", link("/x"))...), pageWith(volto("a", "a", link("/y"))...),
			[]string{"blocks[block 1, slate][value] | changed | " +
				`<p><link data={"url": "/[-x-]{+y+}"}>here</link></p>`}},
		{"a style", pageWith(volto("a", "a", words("x"))...),
			pageWith(volto("a", "a", slate(dict{"text", "x", "bold", 1}))...),
			[]string{"blocks[block 1, slate][value] | changed | <p>{+<span bold=1>+}x{+</span>+}</p>"}},
		{"the order of blocks", pageWith(volto("a b c", "a", words("A"), "b", words("B"), "c", words("C"))...),
			pageWith(volto("c a b", "a", words("A"), "b", words("B"), "c", words("C"))...),
			[]string{"blocks[block 1, slate] | moved | from [block 3, slate]: " +
				`{"@type": "slate", "value": "<p>C</p>"}`}},
		{"a block leaves only the layout", pageWith(volto("a b", "a", dict{}, "b", dict{})...),
			pageWith(volto("a", "a", dict{}, "b", dict{})...),
			[]string{`blocks_layout[items] | changed | ["a", "b"] | ["a"]`}},
		{"a setting within a grid", pageWith(volto("g", "g", volto("i", "i", dict{"@type", "image", "size", "s"}))...),
			pageWith(volto("g", "g", volto("i", "i", dict{"@type", "image", "size", "l"}))...),
			[]string{`blocks[block 1][blocks][block 1, image][size] | changed | "s" | "l"`}},
		{"new ids", pageWith(volto("a b", "a", words("gone"), "b", words("kept"))...),
			pageWith(volto("c", "c", words("kept"))...), []string{
				`blocks[block 1, slate] | removed | {"@type": "slate", "value": "<p>gone</p>"}`,
				`blocks[block 1, slate][(id)] | changed | "b" | "c"`}},
		{"a page without a layout", pageWith("blocks", dict{"p", words("one")}),
			pageWith("blocks", dict{"p", words("two")}),
			[]string{"blocks[p][value] | changed | <p>[-one-]{+two+}</p>"}},
	} {
		all, o := s.lastDiff(test.before, test.after)
		require.NoError(t, o.Err(), test.name)
		require.Equal(t, test.want, described(all), test.name)
	}
}

// choices builds a value. Its keys are those that have a meaning for the comparison.
type choices []int

func (c *choices) of(options ...any) any {
	first := (*c)[0]
	*c = append((*c)[1:], first)
	return options[first%len(options)]
}

func (c *choices) value(depth int) any {
	text := func() any { return c.of("a", "b", "", "ab") }
	if depth == 0 {
		return c.of("a", "b", "", " ", "<p>", 1, "1", nil)
	}

	switch c.of("list", "slate", "page", "dict") {
	case "list":
		return pyList(c.value(depth-1), c.value(depth-1))
	case "slate":
		nodes := pyList(dict{c.of("type", "kind"), c.of("p", "span", ""), "children", pyList(dict{"text", text()})})
		return dict{"plaintext", text(), "value", nodes}
	case "page":
		return volto(c.of("a b", "b a", "a", "a a", "a b c").(string), "a", c.value(depth-1), "b", c.value(0))
	}
	return dict{c.of("blocks", "blocks_layout", "items", "value", "plaintext", "children", "text"), c.value(depth - 1)}
}

func TestValuesThatDifferAreNeverReportedAsTheSame(t *testing.T) {
	s := newSite(t)
	testkit.Check(t, 1500, func(t *rapid.T) {
		old := choices(rapid.SliceOfN(rapid.IntRange(0, 839), 8, 8).Draw(t, "choices"))
		current := slices.Clone(old)
		current[rapid.IntRange(0, 7).Draw(t, "changed")]++
		before := pageWith("a", old.value(2))
		after := pageWith("a", current.value(2))

		all, _ := s.lastDiff(before, after)
		require.Equal(t, slices.Equal(before[0].Data, after[0].Data), len(all) == 0)
		for _, d := range all {
			require.NotEqual(t, changes.Rewritten, d.Kind)
			require.True(t, d.Old != d.New || d.Segments != nil || d.Kind == changes.Moved, described(all))
		}
	})
}

func TestDifferencesCrossPacks(t *testing.T) {
	s := newSite(t)
	s.commit("titler", document("Second"))
	s.backup()
	s.pack()
	writer := s.commit("writer", item(pageText, "value", "<p>two</p>"))
	s.backup()
	s.commit("unseen", document("Third"))
	s.commit("late", document("Fourth"))
	s.pack()
	rows := func(change ...func(*Request)) (rows []string) {
		all, o := s.diffs(change...)
		require.NoError(t, o.Err())
		for _, r := range all {
			rows = append(rows, fmt.Sprint(r.User, " ", r.IsAfterGap, " ", described(r.Diff.Differences), r.Diff.Note))
		}
		return rows
	}

	all := rows()
	require.Equal(t, []string{`late true [title | changed | "Second" | "Fourth"]`,
		"writer false [text | changed | <p>[-one-]{+two+}</p>]", `titler false [title | changed | "First" | "Second"]`,
	}, all[:3])
	require.Contains(t, all[3], `title | added | "First"`)
	require.Equal(t, all, rows(onlyRepository))
	require.Equal(t, all[1:], rows(at(writer)))
	require.Equal(t, all[:1], rows(since(writer)))
	require.Equal(t, []string{"late true []no backup that was read has a readable revision before this one"},
		rows(onlyFile))
}

func TestWhatIsNotComparedOrShownSaysSo(t *testing.T) {
	numbers := func(count, value int) (items []any) {
		for i := range count {
			items = append(items, i, value)
		}
		return items
	}
	long := strings.Repeat("x", 1<<20)
	truncated := fixtures.Record{OID: free, Data: item(free, "a", "b").Data[:20]}
	doubling := func(n string) raw { return raw("K" + n + strings.Repeat("2\x86", 60)) }

	for _, test := range []struct {
		before, after []fixtures.Record
		want, field   string // of the last difference
		code          int
	}{
		{richText(long + "a"), richText(long + "b"), "text | unknown | too large to compare: a text", "text", 1},
		{richText("x"), richText(strings.Repeat("new ", 2000)), "shortened: a change gets at most 4 KiB", "text", 0},
		{pageWith(), pageWith("a", long), "a value is shortened to 2000 bytes", "a", 0},
		{pageWith("a", dict(numbers(60, 1))), pageWith("a", dict(numbers(60, 2))), "10 further differences", "", 0},
		{pageWith("a", doubling("1")), pageWith("a", doubling("2")), "a | unknown | too large to compare", "", 1},
		{pageWith("a", free, item(free)), pageWith("a", free, truncated), "a | unknown | cannot read", "", 4},
		{pageWith("__annotations__", free, smallTree(free, "k", 1)), pageWith("__annotations__", free, truncated),
			"__annotations__[k] | unknown | cannot read", "", 4},
	} {
		all, o := newSite(t).lastDiff(test.before, test.after)
		require.Contains(t, described(all)[len(all)-1], test.want)
		require.Equal(t, test.field, all[len(all)-1].NewField.Name, test.want)
		require.Equal(t, test.code, fault.ExitCode(o.Err()), test.want)
	}

	s := newSite(t)
	entries := numbers(content.MaxEntries+1, 0)
	all, o := s.lastDiff([]fixtures.Record{smallTree(page, entries[2:]...)},
		[]fixtures.Record{smallTree(page, entries...)})
	require.Equal(t, []string{"0 | added | 0"}, described(all), "the last entry is not removed, only not read")
	require.True(t, o.IsPartial)

	var notes []any
	for i := range 101 {
		notes = append(notes, fmt.Sprint(1000+i), 0)
	}
	all, _ = s.lastDiff(pageWith("__annotations__", dict(notes[2:])), pageWith("__annotations__", dict(notes)))
	require.Equal(t, []string{"__annotations__[1000] | added | 0"}, described(all))

	s.commit("", item(page, numbers(5000, 1)...))
	revisions, _ := s.diffs(onlyFile)
	require.Greater(t, revisions[0].Diff.Omitted, 1000)

	s.commit("", fixtures.Record{OID: page, Data: truncated.Data})
	s.commit("", item(page))
	revisions, o = s.diffs(onlyFile)
	require.Equal(t, "this revision or the one before it cannot be read", revisions[0].Diff.Note)
	require.Equal(t, 4, fault.ExitCode(o.Err()))
}

func TestRevisionsArePassedOnBeforeTheNextChainIsRead(t *testing.T) {
	s := newSite(t)
	s.commit("packed", document("Second"))
	s.backup()
	s.pack()
	s.commit("live", document("Third"))

	for _, withDiff := range []bool{false, true} {
		var rows []string
		options := HistoryOptions{WithDiff: withDiff, Each: func(_ *Object, some []Revision) error {
			for _, r := range some {
				rows = append(rows, fmt.Sprint(r.User, " ", r.Kind, " ", s.chains))
			}
			return nil
		}}
		o, err := StreamHistory(t.Context(), s.ask("/Plone/news/page"), options)
		require.NoError(t, cmp.Or(err, o.Err()))
		require.Equal(t, []string{"live changed 0", "packed changed 1", "creator created 1"}, rows)

		rows = nil
		ctx, interrupted := interruptAt(t, 1)
		o, err = StreamHistory(ctx, s.ask("/Plone/news/page", interrupted), options)
		require.NoError(t, err)
		require.ErrorIs(t, o.Err(), context.Canceled)
		require.Equal(t, []string{"live changed 0", "packed unknown 0"}, rows)
	}
}

// endingContext ends after some checks.
type endingContext struct {
	context.Context
	checks int
}

func (c *endingContext) Err() error {
	c.checks--
	if c.checks < 0 {
		return context.Canceled
	}
	return nil
}

func TestAnInterruptionAtAnyReadInventsNoChange(t *testing.T) {
	s := newSite(t)
	s.commit("editor", document("Second"))
	for checks := 0; ; checks++ {
		o, err := History(&endingContext{t.Context(), checks}, s.ask("/Plone/news/page", onlyFile))
		for _, r := range o.Revisions {
			require.Subset(t, []string{"title"}, r.Changed, checks)
		}
		if cmp.Or(err, o.Err()) == nil {
			require.Greater(t, checks, 10)
			return
		}
	}
}

func TestDifferencesDoNotStayInMemory(t *testing.T) {
	s := newSite(t)
	count := testkit.Size(200, 1000)
	for i := range count {
		s.commit("", item(pageText, "value", strings.Repeat(fmt.Sprintf("%0200d ", i), 100)))
	}

	var first, last runtime.MemStats
	_, err := StreamHistory(t.Context(), s.ask("/Plone/news/page", onlyFile), HistoryOptions{WithDiff: true,
		Each: func(o *Object, _ []Revision) error {
			if n := len(o.Revisions); n == 1 || n == count {
				runtime.GC()
				first = last
				runtime.ReadMemStats(&last)
			}
			return nil
		}})
	require.NoError(t, err)
	require.NotZero(t, first.HeapAlloc)
	require.Less(t, int64(last.HeapAlloc-first.HeapAlloc), int64(count*2000+1<<20), "a revision has 20 KB")
}
