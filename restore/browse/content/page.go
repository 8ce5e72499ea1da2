package content

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"slices"
	"strings"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// The fields of a page of Volto. The Plate editor has no layout.
const (
	blocksField = "blocks"
	layoutField = "blocks_layout"
)

const jsonType = "application/json"

// addPage adds the blocks of a page of Volto, as the REST API accepts them. Blocks that are stored as a string of JSON
// stay that string, and their layout is a second file.
func (it *Item) addPage() {
	blocks, _ := it.Item(blocksField)
	layout, hasLayout := it.Item(layoutField)
	if !it.hasBlocks(blocks, hasLayout) {
		return
	}

	_, isString := blocks.Size()
	if isString {
		it.Files = append(it.Files, jsonFile(blocksField, blocks))
		if hasLayout {
			it.Files = append(it.Files, jsonFile(layoutField, layout))
		}
		return
	}

	page := &pickle.Object{Class: "dict", Items: []any{blocksField, blocks.V}}
	if hasLayout {
		page.Items = append(page.Items, layoutField, layout.V)
	}
	it.Files = append(it.Files, jsonFile(blocksField, it.Part(page)))
}

// hasBlocks reports whether the attribute "blocks" is that of a page. Other applications use the name too.
func (it *Item) hasBlocks(blocks graph.Value, hasLayout bool) bool {
	if !hasLayout && !it.isOfPlone() {
		return false
	}

	_, refers := blocks.Strong()
	if refers {
		_, isMapping := it.follow(blocks).Mapping()
		return isMapping || hasLayout
	}
	size, isString := blocks.Size()
	if isString {
		return size > int64(len("{}")) && strings.HasPrefix(strings.TrimSpace(it.Text(blocksField)), "{")
	}
	return blocks.Items() != nil
}

// jsonFile returns a plain value as a file of JSON. A string is JSON already.
func jsonFile(field string, x graph.Value) File {
	f := File{Field: field, MediaType: jsonType, Size: -1, data: x, isJSON: true, isTyped: true}
	size, isString := x.Size()
	if isString {
		f.Size = size
		f.isJSON = false
	}
	return f
}

// IsPage reports whether the item is a page of Volto.
func (it *Item) IsPage() bool {
	isBlocks := func(f File) bool { return f.Field == blocksField && f.MediaType == jsonType }
	return slices.ContainsFunc(it.Files, isBlocks)
}

// PageText returns the paragraphs of a page of Volto in the order of the page, nil for any other item. A block without
// running text begins with its type in brackets. With an error, it returns the paragraphs that it could read.
func (it *Item) PageText() ([]string, error) {
	if !it.IsPage() {
		return nil, nil
	}

	blocks, errOfBlocks := it.decode(blocksField)
	layout, errOfLayout := it.decode(layoutField)
	var errOfField error
	p := pageText{field: func(name string) string {
		text, err := it.wholeField(name)
		errOfField = cmp.Or(errOfField, err)
		return text
	}}
	p.blocks(blocks, layout)

	err := worse(worse(errOfBlocks, errOfLayout), errOfField)
	if errors.Is(err, ErrNotJSON) {
		return p.paragraphs, fmt.Errorf("some text of the page may be left out: %w", err)
	}
	if err != nil {
		return p.paragraphs, fmt.Errorf("some text of the page is left out: %w", err)
	}
	return p.paragraphs, nil
}

// PageAsHTML returns the text of a page as a document of HTML. With an error, that has what could be read.
func (it *Item) PageAsHTML() (File, error) {
	paragraphs, err := it.PageText()
	var text strings.Builder
	text.WriteString("<!DOCTYPE html>\n<meta charset=\"utf-8\">\n")
	fmt.Fprintf(&text, "<title>%s</title>\n", html.EscapeString(it.Title()))
	for _, paragraph := range paragraphs {
		fmt.Fprintf(&text, "<p>%s</p>\n", strings.ReplaceAll(html.EscapeString(paragraph), "\n", "<br>\n"))
	}

	f := File{Field: blocksField, MediaType: "text/html", Size: int64(text.Len()), data: it.Part(text.String()),
		isTyped: true}
	return f, err
}

// decode returns as much as possible of an attribute that is a dict, or a string of JSON.
func (it *Item) decode(name string) (map[string]any, error) {
	x, _ := it.Item(name)
	e := &encoder{walk: it.walk.Aside(), isForText: true}
	e.value(x, 0)
	text, leftOut := e.b, e.err

	var inner string
	if json.Unmarshal(text, &inner) == nil && inner != "" {
		text = []byte(inner)
	}
	var value map[string]any
	err := json.Unmarshal(text, &value)
	if err != nil && name == blocksField { // without a layout, all blocks are shown
		return nil, cmp.Or(leftOut, fmt.Errorf("the blocks are no dict of JSON: %w", err))
	}
	return value, leftOut
}

// wholeField returns an attribute that is a string, and "" for any other.
func (it *Item) wholeField(name string) (string, error) {
	x, _ := it.Item(name)
	size, isString := x.Size()
	if !isString {
		return "", nil
	}
	if size > maxJSON {
		return "", fmt.Errorf("the %s is larger than %d MiB", name, maxJSON>>20)
	}
	return wholeText(it.walk.Aside(), x)
}
