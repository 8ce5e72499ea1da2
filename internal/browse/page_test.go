package browse

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
)

func TestThePageOfVoltoIsShownInItsOrder(t *testing.T) {
	s := newSite(t)
	run := func(text string) dict { return dict{"text", text} }
	slate := func(children ...any) dict {
		return dict{"@type", "slate", "plaintext", "stale", "value", tuple{dict{"children", tuple(children)}}}
	}
	layout := func(ids ...any) dict { return dict{"items", tuple(ids)} }
	s.commit("", item(page, "title", "The title", "blocks_layout", layout("z", "m", "grid", "list", "a", "none"),
		"blocks", dict{
			"a", dict{"@type", "image", "url", "/photo"},
			"grid", dict{"@type", "gridBlock", "blocks_layout", layout("2", "1"),
				"blocks", dict{"1", slate(run("right")), "2", dict{"@type", "slate", "plaintext", "left"}}},
			"hidden", slate(run("a draft")),
			"list", slate(dict{"children", tuple{run("one")}}, dict{"children", tuple{run("two")}}),
			"m", slate(run("With a "), dict{"type", "link", "children", tuple{run("link")}}, run(".")),
			"z", dict{"@type", "title"},
		}))
	o, err := Show(t.Context(), s.ask("/Plone/news/page"))
	require.NoError(t, err)
	require.Equal(t, []string{"The title", "With a link.", "left", "right", "one", "two", "[image: /photo]",
		"[not in the layout]", "a draft"}, o.Paragraphs)
}

func plainBlock(text any) dict { return dict{"@type", "slate", "plaintext", text} }

func TestBlocksAreShownAndDumpedHoweverTheyAreStored(t *testing.T) {
	const block = `{"a":{"@type":"slate","plaintext":"Open at nine"}}`
	const alone = `{"blocks":` + block + "}\n"
	const ordered = `{"blocks":` + block + `,"blocks_layout":{"items":["a"]}}` + "\n"
	blocks, layout := dict{"a", plainBlock("Open at nine")}, dict{"items", tuple{"a"}}
	for name, test := range map[string]struct {
		attributes dict
		parts      []fixtures.Record
		want       string
	}{
		"without a layout": {dict{"blocks", blocks}, nil, alone},
		"in persistent mappings": {dict{"blocks", free},
			[]fixtures.Record{mapping(free, "a", free+1), item(free+1, "_container", blocks[1])}, alone},
		"in a BTree": {dict{"blocks", free, "blocks_layout", layout},
			[]fixtures.Record{smallTree(free, blocks...)}, ordered},
		"as a string": {dict{"blocks", block, "blocks_layout", `{"items": ["a"]}`}, nil, block},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			state := append(test.attributes, "portal_type", "Document", "_tree", free+2)
			s.commit("", append(test.parts, item(page, state...), smallTree(free+2))...)

			o, err := Show(t.Context(), s.ask("/Plone/news/page"))
			require.NoError(t, err)
			require.NoError(t, o.Err())
			require.Equal(t, []string{"Open at nine"}, o.Paragraphs)
			for _, field := range []string{"", "blocks"} {
				files, _, err := s.dump("/Plone/news/page", field)
				require.NoError(t, err)
				require.Equal(t, map[string]string{"out": test.want}, files)
			}
		})
	}
}

func TestBlocksThatAreLeftOutMakeThePageIncomplete(t *testing.T) {
	doubling := raw("X\x00\x00\x01\x00" + strings.Repeat("x", 1<<16) + strings.Repeat("2\x86", 100))
	for name, test := range map[string]struct {
		value  any
		reason string
		code   int
	}{
		"a huge string":    {strings.Repeat("x", 17<<20), "larger than 16 MiB", 1},
		"a shared value":   {doubling, "larger than 16 MiB", 1},
		"a cycle":          {raw("]q\x05(h\x05h\x05e"), "nested more than 200 times", 1},
		"an instance":      {pdf, "JSON does not have", 1},
		"a number as key":  {dict{1, "one"}, "JSON does not have", 1},
		"a missing object": {free, "is missing", 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.commit("", item(page, "blocks_layout", dict{"items", tuple{"a", "b"}},
				"blocks", dict{"a", plainBlock("Readable"), "b", dict{"@type", "other", "id", test.value}}))

			o, err := Show(t.Context(), s.ask("/Plone/news/page"))
			require.NoError(t, err)
			require.Equal(t, []string{"Readable", "[other]"}, o.Paragraphs)
			require.Contains(t, strings.Join(o.Problems, "\n"), "some text of the page is left out")
			require.ErrorContains(t, o.Err(), test.reason)
			require.Equal(t, test.code, fault.ExitCode(o.Err()))

			files, _, err := s.dump("/Plone/news/page", "")
			require.ErrorContains(t, err, test.reason)
			require.Empty(t, files)
		})
	}
}

func TestALongDescriptionIsShownWholeAndOnce(t *testing.T) {
	s, long := newSite(t), strings.Repeat("word ", 1000)
	s.commit("", item(page, "portal_type", "Document", "description", long,
		"blocks", dict{"a", dict{"@type", "description"}, "b", dict{"@type", "description"}}))
	o, err := Show(t.Context(), s.ask("/Plone/news/page"))
	require.NoError(t, err)
	require.Equal(t, []string{long}, o.Paragraphs)
}

func TestTheBlocksOfAnotherApplicationAreNoPage(t *testing.T) {
	s := newSite(t)
	s.commit("", item(page, "blocks", dict{"first", pdf}))
	o, err := Show(t.Context(), s.ask("/Plone/news/page"))
	require.NoError(t, err)
	require.NoError(t, o.Err())
	require.Nil(t, o.Paragraphs)
}
