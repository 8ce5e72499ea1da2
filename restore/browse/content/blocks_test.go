package content

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/internal/testing/testkit"
)

func textOf(block any) []string {
	var p pageText
	p.blocks(map[string]any{"a": block}, nil)
	return p.paragraphs
}

func TestABlockHasItsTextOnceAndWithoutSettings(t *testing.T) {
	for name, test := range map[string]struct{ block, want string }{
		"HTML": {`{"@type": "html", "html": "<p>Closed</p>"}`, "[html]|<p>Closed</p>"},
		"a teaser": {`{"@type": "teaser", "title": "Tickets", "description": "Half price", "head_title": "New",
			"styles": {"align": "left", "margin": "0 auto"}, "href": [{"@id": "../resolveuid/0a", "Title": "Tickets",
			"@type": "News Item", "Description": "Half price", "review_state": "published", "getObjSize": "0 KB",
			"image_scales": {"image": [{"filename": "a b.png"}]}}]}`, "[teaser: Tickets]|New|Half price"},
		"slides": {`{"@type": "slider", "slides": [
			{"@id": "1", "title": "one", "buttonText": "more", "flagAlign": "left"},
			{"@id": "2", "title": "two", "buttonText": "more", "href": [{"@id": "https://example.org/a"}]}]}`,
			"[slider]|one|more|two|more|https://example.org/a"},
		"a listing": {`{"@type": "listing", "headline": "News", "headlineTag": "h2", "variation": "summary",
			"block": "07c273fc-8bfc-4e7d-a327-d513e5a945bb",
			"querystring": {"query": [{"i": "portal_type", "v": ["News Item"]}]}}`, "[listing]|News"},
		"an accordion": {`{"@type": "accordion", "data": {"blocks_layout": {"items": ["z", "y"]}, "blocks": {
			"y": {"@type": "accordionPanel", "title": "Cats?"},
			"z": {"@type": "accordionPanel", "title": "Dogs?", "blocks": {"x": {"plaintext": "On a leash"}}}}}}`,
			"Dogs?|On a leash|[accordionPanel: Cats?]"},
		"a table": {`{"@type": "slateTable", "table": {"rows": [{"key": "Ab3", "cells": [
			{"key": "c1", "type": "header", "value": [{"type": "p", "children": [{"text": "yes"}]}]},
			{"key": "c2", "type": "data", "value": [{"type": "p", "children": [{"text": "yes"}]}]}]}]}}`, "yes|yes"},
		"Draft.js": {`{"@type": "text", "text": {"blocks": [{"key": "9F", "text": "Old", "type": "unstyled",
			"inlineStyleRanges": [{"style": "BOLD"}]}], "entityMap": {"0": {"type": "LINK", "mutability": "MUTABLE",
			"data": {"url": "/a"}}}}}`, "Old"},
		"a footnote and a nested list": {`{"@type": "slate", "plaintext": "See this sub", "value": [{"type": "li",
			"children": [{"text": "See "}, {"type": "link", "data": {"url": "/a", "footnote": "Ibid."},
			"children": [{"text": "this"}]}, {"type": "ul", "children": [{"children": [{"text": "sub"}]}]}]}]}`,
			"See this|Ibid.|sub"},
		"Plate": {`{"@type": "__somersault__", "value": [{"type": "p", "id": "Xy_1", "children": [{"text": "Hello"}]},
			{"type": "img", "caption": [{"text": "A cat"}], "children": [{"text": ""}]},
			{"@type": "teaser", "title": "More", "children": [{"text": ""}]}]}`, "Hello|A cat|[teaser: More]"},
		"an unknown block": {`{"@type": "offer", "who": "anna", "type": "Workshop", "size": "l", "id": "two words",
			"tags": ["art", "展覧会"], "searchableText": "anna art", "title": "Paint", "text": "Bring a brush"}`,
			"Paint|Bring a brush|two words|Workshop|anna|art|展覧会"},
		"a copy that has more": {`{"@type": "map", "who": "anna", "searchableText": "anna ben"}`, "anna|anna ben"},
		"an upload": {`{"@type": "logo", "file": {"data": "QUJD", "encoding": "base64", "content-type": "image/png"},
			"preview": "data:image/png;base64,QUJD"}`, "[logo]"},
		"JSON in a string": {`{"@type": "box", "code": "{\"a\": 1}",
			"value": "[{\"type\": \"p\", \"note\": \"Hi\"}]"}`,
			`[box]|{"a": 1}|Hi`},
	} {
		var block any
		require.NoError(t, json.Unmarshal([]byte(test.block), &block), name)
		require.Equal(t, test.want, strings.Join(textOf(block), "|"), name)
	}
}

func TestNoSentenceInABlockOfAnyShapeIsLostOrRepeated(t *testing.T) {
	keys := strings.Fields("blocks children text title value data type id size url items href alt unknown")
	testkit.Check(t, 300, func(t *rapid.T) {
		count := 0
		var draw func(depth int) any
		draw = func(depth int) any {
			shape := rapid.IntRange(0, min(depth, 3)).Draw(t, "shape")
			if shape == 0 {
				count++
				return fmt.Sprintf("<sentence %d>", count)
			}
			if shape == 1 {
				return []any{draw(depth - 1), draw(depth - 1)}
			}
			dict := map[string]any{}
			for _, key := range rapid.SliceOfNDistinct(rapid.SampledFrom(keys), 1, 3, rapid.ID).Draw(t, "keys") {
				dict[key] = draw(depth - 1)
			}
			return dict
		}

		text := strings.Join(textOf(draw(5)), "\n")
		for n := 1; n <= count; n++ {
			require.Equal(t, 1, strings.Count(text, fmt.Sprintf("<sentence %d>", n)), "%d in %s", n, text)
		}
	})
}
