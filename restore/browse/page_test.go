package browse_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/graph/graphtest"
)

func TestThePageOfVoltoIsShownInItsOrder(t *testing.T) {
	s := NewSite(t)
	run := func(text string) Dict { return Dict{"text", text} }
	slate := func(children ...any) Dict {
		return Dict{"@type", "slate", "plaintext", "stale", "value", Tuple{Dict{"children", Tuple(children)}}}
	}
	layout := func(ids ...any) Dict { return Dict{"items", Tuple(ids)} }
	s.Store("", Item(Page, "title", "The title", "blocks_layout", layout("z", "m", "grid", "list", "a", "none"),
		"blocks", Dict{
			"a", Dict{"@type", "image", "url", "/photo"},
			"grid", Dict{"@type", "gridBlock", "blocks_layout", layout("2", "1"),
				"blocks", Dict{"1", slate(run("right")), "2", Dict{"@type", "slate", "plaintext", "left"}}},
			"hidden", slate(run("a draft")),
			"list", slate(Dict{"children", Tuple{run("one")}}, Dict{"children", Tuple{run("two")}}),
			"m", slate(run("With a "), Dict{"type", "link", "children", Tuple{run("link")}}, run(".")),
			"z", Dict{"@type", "title"},
		}))
	o, err := browse.Show(t.Context(), s.Ask("/Plone/news/page"))
	require.NoError(t, err)
	require.Equal(t, []string{"The title", "With a link.", "left", "right", "one", "two", "[image: /photo]",
		"[not in the layout]", "a draft"}, o.Paragraphs)
}

func TestBlocksAreShownAndDumpedHoweverTheyAreStored(t *testing.T) {
	const block = `{"a":{"@type":"slate","plaintext":"Open at nine"}}`
	const alone = `{"blocks":` + block + "}\n"
	const ordered = `{"blocks":` + block + `,"blocks_layout":{"items":["a"]}}` + "\n"
	blocks, layout := Dict{"a", PlainBlock("Open at nine")}, Dict{"items", Tuple{"a"}}
	for name, test := range map[string]struct {
		attributes Dict
		parts      []fixtures.Record
		want       string
	}{
		"without a layout": {Dict{"blocks", blocks}, nil, alone},
		"in persistent mappings": {Dict{"blocks", Free},
			[]fixtures.Record{Mapping(Free, "a", Free+1), Item(Free+1, "_container", blocks[1])}, alone},
		"in a BTree": {Dict{"blocks", Free, "blocks_layout", layout},
			[]fixtures.Record{SmallTree(Free, blocks...)}, ordered},
		"as a string": {Dict{"blocks", block, "blocks_layout", `{"items": ["a"]}`}, nil, block},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			state := append(test.attributes, "portal_type", "Document", "_tree", Free+2)
			s.Store("", append(test.parts, Item(Page, state...), SmallTree(Free+2))...)

			o, err := browse.Show(t.Context(), s.Ask("/Plone/news/page"))
			require.NoError(t, err)
			require.NoError(t, o.Err())
			require.Equal(t, []string{"Open at nine"}, o.Paragraphs)
			for _, field := range []string{"", "blocks"} {
				files, _, err := s.Dump("/Plone/news/page", field)
				require.NoError(t, err)
				require.Equal(t, map[string]string{"out": test.want}, files)
			}
		})
	}
}

func TestBlocksThatAreLeftOutMakeThePageIncomplete(t *testing.T) {
	doubling := Raw("X\x00\x00\x01\x00" + strings.Repeat("x", 1<<16) + strings.Repeat("2\x86", 100))
	for name, test := range map[string]struct {
		value  any
		reason string
		code   int
	}{
		"a huge string":                      {strings.Repeat("x", 17<<20), "larger than 16 MiB", 1},
		"a shared value":                     {doubling, "larger than 16 MiB", 1},
		"a cycle":                            {Raw("]q\x05(h\x05h\x05e"), "nested more than 200 times", 1},
		"a missing object after an instance": {Tuple{PDF, Free}, "is missing", 4},
		"a missing object":                   {Free, "is missing", 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			s.Store("", Item(Page, "blocks_layout", Dict{"items", Tuple{"a", "b"}},
				"blocks", Dict{"a", PlainBlock("Readable"), "b", Dict{"@type", "other", "id", test.value}}))

			o, err := browse.Show(t.Context(), s.Ask("/Plone/news/page"))
			require.NoError(t, err)
			require.Equal(t, []string{"Readable", "[other]"}, o.Paragraphs)
			require.Contains(t, strings.Join(o.Problems, "\n"), "some text of the page is left out")
			require.ErrorContains(t, o.Err(), test.reason)
			require.Equal(t, test.code, fault.ExitCode(o.Err()))

			files, _, err := s.Dump("/Plone/news/page", "")
			require.ErrorContains(t, err, test.reason)
			require.Empty(t, files)
		})
	}
}

func TestAValueThatJSONLacksLeavesAPageComplete(t *testing.T) {
	for name, test := range map[string]struct {
		value      any
		text, note string
	}{
		"a time":          {graphtest.Instance("DateTime.DateTime\nDateTime", Tuple{1, 0, "UTC"}), "", ""},
		"a number as key": {Dict{1, "Row one"}, "Row one", ""},
		"a set":           {Raw("cbuiltins\nset\n]U\x05A taga\x85R"), "A tag", ""},
		"an instance":     {PDF, "", "some text of the page may be left out"},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewSite(t)
			s.Store("", Item(Page, "blocks_layout", Dict{"items", Tuple{"a"}},
				"blocks", Dict{"a", Dict{"@type", "other", "more", test.value}}))

			o, err := browse.Show(t.Context(), s.Ask("/Plone/news/page"))
			require.NoError(t, err)
			require.NoError(t, o.Err())
			require.Equal(t, "[other]"+test.text, strings.Join(o.Paragraphs, ""))
			require.Equal(t, test.note != "", len(o.Warnings) > 0, o.Warnings)
			require.Contains(t, strings.Join(o.Warnings, ""), test.note)

			_, _, err = s.Dump("/Plone/news/page", "")
			require.ErrorContains(t, err, "JSON does not have")
		})
	}
}

func TestAPageWithoutTextSaysSo(t *testing.T) {
	s := NewSite(t)
	s.Store("", Item(Page, "portal_type", "Document", "_plone.uuid", "a", "text", nil))
	_, _, err := s.Dump("/Plone/news/page", "")
	require.ErrorContains(t, err, "it has no file, and its text is empty")
	require.NotContains(t, fmt.Sprint(fault.Advice(err)), "_plone.uuid")
}

func TestALongDescriptionIsShownWholeAndOnce(t *testing.T) {
	s, long := NewSite(t), strings.Repeat("word ", 1000)
	s.Store("", Item(Page, "portal_type", "Document", "description", long,
		"blocks", Dict{"a", Dict{"@type", "description"}, "b", Dict{"@type", "description"}}))
	o, err := browse.Show(t.Context(), s.Ask("/Plone/news/page"))
	require.NoError(t, err)
	require.Equal(t, []string{long}, o.Paragraphs)
}

func TestTheBlocksOfAnotherApplicationAreNoPage(t *testing.T) {
	s := NewSite(t)
	s.Store("", Item(Page, "blocks", Dict{"first", PDF}))
	o, err := browse.Show(t.Context(), s.Ask("/Plone/news/page"))
	require.NoError(t, err)
	require.NoError(t, o.Err())
	require.Nil(t, o.Paragraphs)
}
