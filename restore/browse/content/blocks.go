package content

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// pageText collects the text of the blocks of a page. Add-ons invent blocks, so it takes every string at any depth for
// text, unless isSetting recognizes it.
type pageText struct {
	paragraphs []string
	// running counts the paragraphs that an editor for rich text has written, and the nested blocks.
	running int
	// field returns an attribute of the item, and shown has those that a block has asked for.
	field func(name string) string
	shown []string
}

// unlistedMark precedes a block that the layout does not list. Volto does not show it, but somebody has written it.
const unlistedMark = "[not in the layout]"

func (p *pageText) add(text string) {
	if strings.TrimSpace(text) != "" {
		p.paragraphs = append(p.paragraphs, text)
	}
}

func (p *pageText) addRunning(text string) {
	before := len(p.paragraphs)
	p.add(text)
	p.running += len(p.paragraphs) - before
}

// blocks adds the blocks in the order of a layout, and then those that it does not list.
func (p *pageText) blocks(blocks, layout map[string]any) {
	isListed := map[string]bool{}
	for _, region := range orderedKeys(layout) {
		ids, _ := layout[region].([]any)
		for _, element := range ids {
			id, _ := element.(string)
			_, exists := blocks[id]
			if exists && !isListed[id] { // nested layouts that repeat an id could make the text huge
				isListed[id] = true
				p.block(blocks[id])
			}
		}
	}

	for _, id := range slices.Sorted(maps.Keys(blocks)) {
		if isListed[id] {
			continue
		}
		begin := len(p.paragraphs)
		p.block(blocks[id])
		if len(isListed) > 0 && len(p.paragraphs) > begin {
			p.paragraphs = slices.Insert(p.paragraphs, begin, unlistedMark)
		}
	}
}

func (p *pageText) block(value any) {
	begin := len(p.paragraphs)
	block, isDict := parsed(value).(map[string]any)
	if !isDict {
		p.value("", value, false)
		return
	}

	running := p.running
	kind, _ := block["@type"].(string)
	if kind == "title" || kind == "description" {
		p.addField(kind)
	}
	p.dict(block, false)

	_, hasPlainText := block["plaintext"].(string)
	isText := hasPlainText || slices.Contains([]string{"slate", "title", "description"}, kind)
	if p.running == running && !isText {
		p.label(begin, kind, block)
	}
	p.running = running + len(p.paragraphs) - begin
}

// addField adds an attribute of the item, which a block shows. To repeat it could make the text huge.
func (p *pageText) addField(name string) {
	if !slices.Contains(p.shown, name) {
		p.shown = append(p.shown, name)
		p.add(p.field(name))
	}
}

// label puts the type and the captions of a block before its paragraphs, which begin at an index.
func (p *pageText) label(begin int, kind string, block map[string]any) {
	var captions []string
	for _, key := range []string{"title", "heading", "alt", "url"} {
		text, _ := block[key].(string)
		if strings.TrimSpace(text) != "" {
			captions = append(captions, text)
		}
	}

	p.remove(begin, func(text string) bool { return slices.Contains(captions, text) })
	label := "[" + strings.Join(append([]string{kind}, captions...), ": ") + "]"
	p.paragraphs = slices.Insert(p.paragraphs, begin, label)
}

// remove removes some of the paragraphs from an index on.
func (p *pageText) remove(begin int, isDouble func(string) bool) {
	kept := slices.DeleteFunc(p.paragraphs[begin:], isDouble)
	p.paragraphs = p.paragraphs[:begin+len(kept)]
}

// value adds the text within the value of a key. isDetail: it describes a link or a run of text, so that a single word
// is a setting unless its key shows otherwise.
func (p *pageText) value(key string, value any, isDetail bool) {
	if !isTextKey(key) {
		value = parsed(value)
	}

	switch v := value.(type) {
	case string:
		if key == "text" {
			p.addRunning(v)
		} else if !isSetting(key, v, isDetail) {
			p.add(v)
		}
	case []any:
		for _, element := range v {
			p.value(key, element, isDetail)
		}
	case map[string]any:
		if v["@type"] != nil && v["children"] != nil { // a block among the elements of Plate
			p.block(v)
		} else if !slices.Contains(settingGroups, key) {
			p.dict(v, isDetail || key == "entityMap") // the links of Draft.js
		}
	}
}

// parsed returns the dict or the list that a string of JSON has, and any other value as it is.
func parsed(value any) any {
	text, _ := value.(string)
	if !strings.HasPrefix(text, `{"`) && !strings.HasPrefix(text, "[{") {
		return value
	}
	var inner any
	if json.Unmarshal([]byte(text), &inner) != nil {
		return value
	}
	return inner
}

func (p *pageText) dict(v map[string]any, isDetail bool) {
	begin := len(p.paragraphs)
	running := p.running
	isLink := isLinkTarget(v)
	if isLink && isExternal(v["@id"]) {
		p.value("", v["@id"], false)
	}

	nested, _ := parsed(v[blocksField]).(map[string]any)
	_, isElement := v["children"].([]any)
	for _, key := range orderedKeys(v) {
		_, isString := v[key].(string)
		switch {
		case key == blocksField && nested != nil:
			layout, _ := parsed(v[layoutField]).(map[string]any)
			p.blocks(nested, layout)
		case key == "children" && isElement:
			p.children(v)
		case key == layoutField || isString && slices.Contains(copyKeys, key):
		case key == "data" && v["encoding"] == "base64": // an upload
		default:
			p.entry(v, key, isDetail || isLink)
		}
	}

	for _, key := range copyKeys {
		text, _ := v[key].(string)
		if p.running == running && !hasAllWords(p.paragraphs[begin:], text) {
			p.addRunning(text)
		}
	}
}

// entry adds the value of a key. A link repeats the title and the description that a teaser has taken from it.
func (p *pageText) entry(v map[string]any, key string, isDetail bool) {
	begin := len(p.paragraphs)
	p.value(key, v[key], isDetail)

	targets, _ := v[key].([]any)
	if slices.ContainsFunc(targets, isLinkTarget) {
		isSeen := map[string]bool{}
		for _, own := range []string{"title", "description", "head_title"} {
			text, _ := v[own].(string)
			isSeen[text] = true
		}
		p.remove(begin, func(text string) bool {
			isDouble := isSeen[text]
			isSeen[text] = true
			return isDouble
		})
	}
}

// hasAllWords reports whether some paragraphs have each word of a text.
func hasAllWords(paragraphs []string, text string) bool {
	missing := map[string]bool{}
	for word := range strings.FieldsSeq(text) {
		missing[word] = true
	}
	for i := 0; i < len(paragraphs) && len(missing) > 0; i++ {
		for word := range strings.FieldsSeq(paragraphs[i]) {
			delete(missing, word)
		}
	}
	return len(missing) == 0
}

// orderedKeys returns the keys in the likely order of the page, which is not stored: headings, other strings, and then
// the nested values.
func orderedKeys(v map[string]any) []string {
	rank := func(key string) int {
		i := slices.Index(leadingKeys, key)
		if i >= 0 {
			return i
		}
		_, isString := v[key].(string)
		if isString {
			return len(leadingKeys)
		}
		return len(leadingKeys) + 1
	}
	return slices.SortedFunc(maps.Keys(v), func(a, b string) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b))
	})
}
