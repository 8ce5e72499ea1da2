package itemhistory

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
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/internal/text/worddiff"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/browse/statediff"
)

// diffsOf returns the revisions of the page with their differences.
func diffsOf(s *Site, change ...func(*browse.Request)) (all []Revision, o Result) {
	o, err := Read(s.T.Context(), s.Ask("/Plone/news/page", change...), Options{WithDiff: true,
		Each: func(_ *Result, some []Revision) error {
			all = append(all, some...)
			return nil
		}})
	require.NoError(s.T, err)
	return all, o
}

// lastDiff commits two states, and returns the differences of the second.
func lastDiff(s *Site, before, after []fixtures.Record) ([]statediff.Difference, Result) {
	first := s.Store("", before...)
	s.Store("", after...)
	all, o := diffsOf(s, OnlyFile, Since(first))
	require.Len(s.T, all, 1)
	return all[0].Diff.Differences, o
}

// described returns a line for each difference.
func described(all []statediff.Difference) (lines []string) {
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

func pyList(elements ...any) Raw { return graphtest.List(elements...) }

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
	return append(records, Item(Page, own...))
}

func richText(text string) []fixtures.Record {
	return pageWith("text", Dict{"_raw_holder", PageText, "_mimeType", "text/html"}, Item(PageText, "value", text))
}

func slate(children ...any) Dict {
	return Dict{"@type", "slate", "plaintext", fmt.Sprint(children...),
		"value", pyList(Dict{"type", "p", "children", pyList(children...)})}
}

func words(text string) Dict { return slate(Dict{"text", text}) }

func volto(layout string, blocks ...any) Dict {
	var ids []any
	for id := range strings.FieldsSeq(layout) {
		ids = append(ids, id)
	}
	return Dict{"blocks", Dict(blocks), "blocks_layout", Dict{"items", pyList(ids...)}}
}

func TestEachKindOfChangeIsShown(t *testing.T) {
	const a, b, c = Free, Free + 1, Free + 2
	filler := strings.Repeat("some filler. ", 1000)
	link := func(url string) Dict {
		return slate(Dict{"type", "link", "data", Dict{"url", url}, "children", pyList(Dict{"text", "here"})})
	}
	file := func(name string, size int) []fixtures.Record {
		return pageWith("file", a,
			Item(a, "filename", name, "contentType", "image/png", "size", size, "_blob", PDFBlob))
	}
	history := func(states ...any) []fixtures.Record {
		for i, state := range states {
			states[i] = Dict{"review_state", state}
		}
		return pageWith("workflow_history", a, Mapping(a, "simple", Tuple(states)))
	}
	moment := func(micros int) Raw {
		return graphtest.Instance("DateTime.DateTime\nDateTime", Tuple{micros, 0, "UTC"})
	}
	treeSet := func(last int) []fixtures.Record {
		return pageWith("ids", a, Object(a, "BTrees.IIBTree\nIITreeSet", Tuple{Tuple{b, 5, c}, b}),
			Object(b, "BTrees.IIBTree\nIISet", Tuple{Tuple{1, 2}, c}),
			Object(c, "BTrees.IIBTree\nIISet", Tuple{Tuple{5, last}}))
	}
	inZone := func(zone string) Raw {
		return Raw("cdatetime\ndatetime\n(U\x0a\x07\xe4\x01\x02\x15\x00\x00\x00\x00\x00" + zone + "tR")
	}
	newBlob := Object(PDFBlob, "ZODB.blob\nBlob", nil)

	s := NewSite(t)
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
		{"far inside a long value", pageWith("a", Dict{"k", filler + "old"}), pageWith("a", Dict{"k", filler + "new"}),
			[]string{"a[k] | changed |  " + filler[:52] + "[-old-]{+new+}"}},
		{"Latin-1", pageWith("a", Raw("U\x04K\xe4se"), "b", Raw("U\x01\xe4")),
			pageWith("a", Raw("U\x04K\xf6se"), "b", "ä"),
			[]string{`a | changed | "Käse" | "Köse"`, "b | changed | only the encoding differs: Latin-1 or UTF-8"}},
		{"normal forms", pageWith("a", "é"), pageWith("a", "e\u0301"),
			[]string{"a | changed | \"é\" | \"e\u0301\" | only the normal form of Unicode differs"}},
		{"times within a second", pageWith("a", moment(1)), pageWith("a", moment(2)), []string{`a | changed | ` +
			`1970-01-01 00:00:00.000001 UTC, zone "UTC" | 1970-01-01 00:00:00.000002 UTC, zone "UTC"`}},
		{"the class", pageWith(), []fixtures.Record{Object(Page, "site\nOther", Dict{})},
			[]string{"(class) | changed | site.Item | site.Other"}},
		{"a bucket", pageWith("users", a, Tree(a, b, "m", c), Bucket(b, "ann", 1), Bucket(c, "max", 1, "zoe", 1)),
			[]fixtures.Record{Bucket(c, "max", 2, "sam", 1)},
			[]string{"users[max] | changed | 1 | 2", "users[sam] | added | 1", "users[zoe] | removed | 1"}},
		{"a set of BTrees", treeSet(6), treeSet(7),
			[]string{"ids | changed | IITreeSet(1, 2, 5, 6) | IITreeSet(1, 2, 5, 7)"}},
		{"the rows of a list", pageWith("a", pyList(Dict{"n", 1}, Dict{"n", 2}, Dict{"n", 3})),
			pageWith("a", pyList(Dict{"n", 2}, Dict{"n", 4})),
			[]string{`a[0] | removed | {"n": 1}`, "a[1][n] | changed | 3 | 4"}},
		{"an annotation", pageWith("__annotations__", a, SmallTree(a, "tile", b), Mapping(b, "x", 1)),
			[]fixtures.Record{Mapping(b, "x", 2), SmallTree(a, "new", 1, "tile", b)},
			[]string{"__annotations__[new] | added | 1", "__annotations__[tile][x] | changed | 1 | 2"}},
		{"another item is not looked into", pageWith("to", a, Item(a, "_plone.uuid", "a")),
			pageWith("to", b, Item(b, "_plone.uuid", "b")), []string{"to | changed | <oid 0xb> | <oid 0xc>"}},
		{"a lock and a scale", pageWith(), pageWith("_dav_writelocks", Dict{"token", filler}, "__annotations__",
			Dict{"plone.scale", Dict{"key", filler}}),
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
		{"a File of Zope", []fixtures.Record{ZopeFile(Page, 1, "\x00")}, []fixtures.Record{ZopeFile(Page, 1, "\x01")},
			[]string{"data | changed | file(application/x-any, 1 B) | file(application/x-any, 1 B) | " +
				"the content has changed"}},

		{"the words of a block", pageWith(volto("a b", "b", words("a red car"), "a", words("first"))...),
			pageWith(volto("a b", "b", words("a blue car"), "a", words("first"))...),
			[]string{"blocks[block 2, slate][value] | changed | <p>a [-red-]{+blue+} car</p>"}},
		{"the target of a link", pageWith(volto("a", "a", link("/x"))...), pageWith(volto("a", "a", link("/y"))...),
			[]string{"blocks[block 1, slate][value] | changed | " +
				`<p><link data={"url": "/[-x-]{+y+}"}>here</link></p>`}},
		{"a style", pageWith(volto("a", "a", words("x"))...),
			pageWith(volto("a", "a", slate(Dict{"text", "x", "bold", 1}))...),
			[]string{"blocks[block 1, slate][value] | changed | <p>{+<span bold=1>+}x{+</span>+}</p>"}},
		{"the order of blocks", pageWith(volto("a b c", "a", words("A"), "b", words("B"), "c", words("C"))...),
			pageWith(volto("c a b", "a", words("A"), "b", words("B"), "c", words("C"))...),
			[]string{"blocks[block 1, slate] | moved | from [block 3, slate]: " +
				`{"@type": "slate", "value": "<p>C</p>"}`}},
		{"a block leaves only the layout", pageWith(volto("a b", "a", Dict{}, "b", Dict{})...),
			pageWith(volto("a", "a", Dict{}, "b", Dict{})...),
			[]string{`blocks_layout[items] | changed | ["a", "b"] | ["a"]`}},
		{"a setting within a grid", pageWith(volto("g", "g", volto("i", "i", Dict{"@type", "image", "size", "s"}))...),
			pageWith(volto("g", "g", volto("i", "i", Dict{"@type", "image", "size", "l"}))...),
			[]string{`blocks[block 1][blocks][block 1, image][size] | changed | "s" | "l"`}},
		{"new ids", pageWith(volto("a b", "a", words("gone"), "b", words("kept"))...),
			pageWith(volto("c", "c", words("kept"))...), []string{
				`blocks[block 1, slate] | removed | {"@type": "slate", "value": "<p>gone</p>"}`,
				`blocks[block 1, slate][(id)] | changed | "b" | "c"`}},
		{"only new ids", pageWith(volto("a b", "a", words("A"), "b", words("B"))...),
			pageWith(volto("c d", "c", words("A"), "d", words("B"))...),
			[]string{"blocks[(id)] | changed | 2 blocks have a new id"}},
		{"the first blocks", pageWith(), pageWith(volto("a", "a", Dict{"@type", "hr"})...),
			[]string{`blocks | added | [{"@type": "hr"}]`}},
		{"a tuple of one", pageWith("a", Tuple{}), pageWith("a", Tuple{"Anonymous"}),
			[]string{`a | changed | () | ("Anonymous",)`}},
		{"a time with its zone", pageWith("a", inZone("cpytz\n_UTC\n)R")),
			pageWith("a", inZone("cpytz\n_p\n(U\x0dEurope/BerlinM\x10\x0eK\x00U\x03CETtR")),
			[]string{"a | changed | 2020-01-02 21:00:00 UTC | 2020-01-02 21:00:00 CET (Europe/Berlin)"}},
		{"compiled code", pageWith("a", "\x00\x01"), pageWith("a", "\x00\x02"),
			[]string{"a | changed | binary data"}},
		{"the index of a folder", pageWith("_mt_index", Dict{"a", 1, "b", 1}), pageWith("_mt_index", Dict{}),
			[]string{"_mt_index | changed | an index of the items"}},
		{"a page without a layout", pageWith("blocks", Dict{"p", words("one")}),
			pageWith("blocks", Dict{"p", words("two")}),
			[]string{"blocks[p][value] | changed | <p>[-one-]{+two+}</p>"}},
	} {
		all, o := lastDiff(s, test.before, test.after)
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
		nodes := pyList(Dict{c.of("type", "kind"), c.of("p", "span", ""), "children", pyList(Dict{"text", text()})})
		return Dict{"plaintext", text(), "value", nodes}
	case "page":
		return volto(c.of("a b", "b a", "a", "a a", "a b c").(string), "a", c.value(depth-1), "b", c.value(0))
	}
	return Dict{c.of("blocks", "blocks_layout", "items", "value", "plaintext", "children", "text"), c.value(depth - 1)}
}

func TestValuesThatDifferAreNeverReportedAsTheSame(t *testing.T) {
	s := NewSite(t)
	testkit.Check(t, 1500, func(t *rapid.T) {
		old := choices(rapid.SliceOfN(rapid.IntRange(0, 839), 8, 8).Draw(t, "choices"))
		current := slices.Clone(old)
		current[rapid.IntRange(0, 7).Draw(t, "changed")]++
		before := pageWith("a", old.value(2))
		after := pageWith("a", current.value(2))

		all, _ := lastDiff(s, before, after)
		require.Equal(t, slices.Equal(before[0].Data, after[0].Data), len(all) == 0)
		for _, d := range all {
			require.NotEqual(t, statediff.Rewritten, d.Kind)
			require.True(t, d.Old != d.New || d.Segments != nil || d.Kind == statediff.Moved, described(all))
		}
	})
}

func TestWithoutZopeANewBlobIsNotTheSameValue(t *testing.T) {
	s := NewSite(t)
	blob := Object(Free+1, "ZODB.blob\nBlob", nil)
	first := s.Store("", Mapping(0, "doc", Free), Item(Free, "scan", Free+1), blob)
	s.Store("", blob)

	all, _ := diffsOf(s, OnlyFile, Since(first), func(r *browse.Request) { r.Path = "/doc" })
	require.Equal(t, []string{"scan | changed | file() | file() | new content was stored; its bytes are not compared"},
		described(all[0].Diff.Differences))
}

func TestDifferencesCrossPacks(t *testing.T) {
	s := NewSite(t)
	s.Store("titler", Document("Second"))
	s.BackupAll()
	s.Pack()
	writer := s.Store("writer", Item(PageText, "value", "<p>two</p>"))
	s.BackupAll()
	s.Store("unseen", Document("Third"))
	s.Store("late", Document("Fourth"))
	s.Pack()
	rows := func(change ...func(*browse.Request)) (rows []string) {
		all, o := diffsOf(s, change...)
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
	require.Equal(t, all, rows(OnlyRepository))
	require.Equal(t, all[1:], rows(At(writer)))
	require.Equal(t, all[:1], rows(Since(writer)))
	require.Equal(t, []string{"late true []no backup that was read has a readable revision before this one"},
		rows(OnlyFile))
}

func TestWhatIsNotComparedOrShownSaysSo(t *testing.T) {
	numbers := func(count, value int) (items []any) {
		for i := range count {
			items = append(items, i, value)
		}
		return items
	}
	long := strings.Repeat("x", 1<<20)
	truncated := fixtures.Record{OID: Free, Data: Item(Free, "a", "b").Data[:20]}
	doubling := func(n string) Raw { return Raw("K" + n + strings.Repeat("2\x86", 60)) }

	for _, test := range []struct {
		before, after []fixtures.Record
		want, field   string // of the last difference
		code          int
	}{
		{richText(long + "a"), richText(long + "b"), "text | unknown | too large to compare: a text", "text", 1},
		{richText("x"), richText(strings.Repeat("new ", 2000)), "shortened: a change gets at most 4 KiB", "text", 0},
		{pageWith(), pageWith("a", long), "a value is shortened to 2000 bytes", "a", 0},
		{pageWith("a", Dict(numbers(60, 1))), pageWith("a", Dict(numbers(60, 2))), "10 further differences", "", 0},
		{pageWith("a", doubling("1")), pageWith("a", doubling("2")), "a | unknown | too large to compare", "", 1},
		{pageWith("a", Free, Item(Free)), pageWith("a", Free, truncated), "a | unknown | cannot read", "", 4},
		{pageWith("__annotations__", Free, SmallTree(Free, "k", 1)), pageWith("__annotations__", Free, truncated),
			"__annotations__[k] | unknown | cannot read", "", 4},
	} {
		all, o := lastDiff(NewSite(t), test.before, test.after)
		require.Contains(t, described(all)[len(all)-1], test.want)
		require.Equal(t, test.field, all[len(all)-1].NewField.Name, test.want)
		require.Equal(t, test.code, fault.ExitCode(o.Err()), test.want)
	}

	s := NewSite(t)
	entries := numbers(content.MaxEntries+1, 0)
	all, o := lastDiff(s, []fixtures.Record{SmallTree(Page, entries[2:]...)},
		[]fixtures.Record{SmallTree(Page, entries...)})
	require.Equal(t, []string{"0 | added | 0"}, described(all), "the last entry is not removed, only not read")
	require.True(t, o.IsPartial)

	var notes []any
	for i := range 101 {
		notes = append(notes, fmt.Sprint(1000+i), 0)
	}
	all, _ = lastDiff(s, pageWith("__annotations__", Dict(notes[2:])), pageWith("__annotations__", Dict(notes)))
	require.Equal(t, []string{"__annotations__[1000] | added | 0"}, described(all))

	s.Store("", Item(Page, numbers(5000, 1)...))
	revisions, _ := diffsOf(s, OnlyFile)
	require.Greater(t, revisions[0].Diff.Omitted, 1000)

	s.Store("", fixtures.Record{OID: Page, Data: truncated.Data})
	s.Store("", Item(Page))
	revisions, o = diffsOf(s, OnlyFile)
	require.Equal(t, "this revision or the one before it cannot be read", revisions[0].Diff.Note)
	require.Equal(t, 4, fault.ExitCode(o.Err()))
}

func TestRevisionsArePassedOnBeforeTheNextChainIsRead(t *testing.T) {
	s := NewSite(t)
	s.Store("packed", Document("Second"))
	s.BackupAll()
	s.Pack()
	s.Store("live", Document("Third"))

	for _, withDiff := range []bool{false, true} {
		var rows []string
		options := Options{WithDiff: withDiff, Each: func(_ *Result, some []Revision) error {
			for _, r := range some {
				rows = append(rows, fmt.Sprint(r.User, " ", r.Kind, " ", s.Chains))
			}
			return nil
		}}
		o, err := Read(t.Context(), s.Ask("/Plone/news/page"), options)
		require.NoError(t, cmp.Or(err, o.Err()))
		require.Equal(t, []string{"live changed 0", "packed changed 1", "creator created 1"}, rows)

		rows = nil
		ctx, interrupted := InterruptAt(t, 1)
		o, err = Read(ctx, s.Ask("/Plone/news/page", interrupted), options)
		require.NoError(t, err)
		require.ErrorIs(t, o.Err(), context.Canceled)
		require.Equal(t, []string{"live changed 0", "packed unknown 0"}, rows)
	}
}

func TestAnInterruptionAtAnyReadInventsNoChange(t *testing.T) {
	s := NewSite(t)
	s.Store("editor", Document("Second"))
	for checks := int64(0); ; checks++ {
		o, err := Read(EndingAfter(t, checks), s.Ask("/Plone/news/page", OnlyFile), Options{})
		for _, r := range o.Revisions {
			require.Subset(t, []string{"title"}, r.Changed, checks)
		}
		if cmp.Or(err, o.Err()) == nil {
			require.Greater(t, checks, int64(10))
			return
		}
	}
}

func TestDifferencesDoNotStayInMemory(t *testing.T) {
	s := NewSite(t)
	count := testkit.Size(200, 1000)
	for i := range count {
		s.Store("", Item(PageText, "value", strings.Repeat(fmt.Sprintf("%0200d ", i), 100)))
	}

	var first, last runtime.MemStats
	_, err := Read(t.Context(), s.Ask("/Plone/news/page", OnlyFile), Options{WithDiff: true,
		Each: func(o *Result, _ []Revision) error {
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

func TestHistoryCrossesPacksAndSaysWhatItLacks(t *testing.T) {
	s := NewSite(t)
	s.Store("titler", Document("Second"))
	s.BackupAll()
	s.Pack()
	s.Store("", Item(PDF))
	s.BackupAll()
	s.Pack()
	writer := s.Store("writer", Item(PageText, "value", "two"))
	s.BackupAll()
	s.Store("unseen", Document("Third"))
	s.Store("late", Document("Fourth"))
	packed := s.Store("", Item(PDF))
	s.Pack()
	s.Store("idle", Document("Fourth"))
	history := func(change ...func(*browse.Request)) (rows []string, o Result) {
		o, err := Read(t.Context(), s.Ask("/Plone/news/page", change...), Options{})
		require.NoError(t, cmp.Or(err, o.Err()))
		for _, r := range o.Revisions {
			rows = append(rows, fmt.Sprintf("%s %s %s %t", r.User, r.Kind, r.Changed, r.IsAfterGap))
		}
		return rows, o
	}
	all, o := history()
	require.Equal(t, []string{"idle changed [] false", "late changed [title] true", "writer changed [text] false",
		"titler changed [title] false", "creator created [] false"}, all)
	require.Equal(t, packed, o.Revisions[1].At)
	for _, r := range o.Revisions {
		require.Equal(t, r.TID, s.List("/Plone/news/page", At(r.At)).Items[0].LastChange.TID)
	}
	rows, _ := history(At(writer))
	require.Equal(t, all[2:], rows)
	rows, _ = history(Since(writer))
	require.Equal(t, all[:2], rows)
	require.Equal(t, 1, s.Chains)
	rows, o = history(OnlyFile)
	require.Equal(t, []string{all[0], "late unknown [] true"}, rows)
	require.Contains(t, fmt.Sprint(o.Warnings), "are not known")
}
