package content

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// PageText returns the paragraphs of a page of Volto in the order of the page, nil for any other item. A block without
// text is its type in brackets.
func (it *Item) PageText() ([]string, error) {
	i := slices.IndexFunc(it.Files, func(f File) bool { return f.isJSON })
	if i < 0 {
		return nil, nil
	}
	var text bytes.Buffer
	if err := it.Files[i].Write(it.walk.Aside(), &text); err != nil {
		return nil, err
	}
	var page any
	if err := json.Unmarshal(text.Bytes(), &page); err != nil {
		return nil, err
	}
	return it.paragraphs(page), nil
}

// paragraphs returns the text within any value of a page. Blocks may be nested, as in a grid.
func (it *Item) paragraphs(value any) (all []string) {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			all = append(all, it.paragraphs(element)...)
		}
	case map[string]any:
		if blocks, ok := v["blocks"].(map[string]any); ok {
			return it.paragraphsOfBlocks(blocks, v["blocks_layout"])
		}
		if children, _ := v["children"].([]any); hasText(v) || slices.ContainsFunc(children, hasText) {
			return nonEmpty(inlineText(v))
		}
		for _, key := range slices.Sorted(maps.Keys(v)) {
			all = append(all, it.paragraphs(v[key])...)
		}
	}
	return all
}

// paragraphsOfBlocks returns the text of the blocks that a layout lists. Volto does not show any other.
func (it *Item) paragraphsOfBlocks(blocks map[string]any, layout any) (all []string) {
	order, _ := layout.(map[string]any)
	ids, _ := order["items"].([]any)
	for _, id := range ids {
		key, _ := id.(string)
		if block, ok := blocks[key].(map[string]any); ok {
			all = append(all, it.paragraphsOfBlock(block)...)
			delete(blocks, key) // nested layouts that repeat an id could make the text huge
		}
	}
	return all
}

func (it *Item) paragraphsOfBlock(block map[string]any) []string {
	if all := it.paragraphs(block); all != nil {
		return all
	}
	kind, _ := block["@type"].(string)
	plain, hasPlain := block["plaintext"].(string)
	switch {
	case hasPlain || kind == "slate":
		return nonEmpty(plain)
	case kind == "title" || kind == "description": // they show the fields of the item
		return nonEmpty(it.Text(kind))
	}

	label := []string{kind}
	for _, key := range []string{"title", "heading", "alt", "url"} {
		text, _ := block[key].(string)
		label = append(label, nonEmpty(text)...)
	}
	return []string{"[" + strings.Join(label, ": ") + "]"}
}

// hasText reports whether a value is a run of text of Slate, or a paragraph of Draft.js.
func hasText(value any) bool {
	node, _ := value.(map[string]any)
	_, ok := node["text"].(string)
	return ok
}

// inlineText joins the runs of a paragraph, also those within links and other marks.
func inlineText(value any) string {
	node, _ := value.(map[string]any)
	own, _ := node["text"].(string)
	runs := []string{own}
	children, _ := node["children"].([]any)
	for _, child := range children {
		runs = append(runs, inlineText(child))
	}
	return strings.Join(runs, "")
}

func nonEmpty(text string) []string {
	if strings.TrimSpace(text) == "" {
		return nil
	}
	return []string{text}
}
