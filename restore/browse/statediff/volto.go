package statediff

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// A page of Volto, and a block that has blocks, keeps them in a mapping by id, and their order in a layout:
//
//	blocks         {ID: {"@type": "slate", "value": NODES, "plaintext": TEXT}, ID: {"@type": "image", "url": URL}}
//	blocks_layout  {"items": [ID, ID]}
//
// The blocks are compared as any other values, so no kind of block needs to be known. This file only makes the result
// readable: blocks get their place in the page, and the nodes of the editors Slate and Plate become one text.
const (
	blocksKey = "blocks"
	layoutKey = "blocks_layout"
	plainCopy = "plaintext" // repeats the words of "value"
)

// arrange returns a mapping with its blocks as a list in the order of the page, and any other value as it is.
func arrange(v *Value) *Value {
	blocks := v.Get(blocksKey)
	if !blocks.is(Mapping) || v.Get(layoutKey) == nil {
		return v
	}

	arranged := *v
	arranged.Entries = slices.Clone(v.Entries)
	i := slices.IndexFunc(v.Entries, func(e Entry) bool { return e.ID == blocksKey })
	arranged.Entries[i].Value = Seal(Value{Shape: List, Class: blocks.Class, Entries: inOrder(blocks, layoutOf(v))})
	return &arranged
}

// arrangeBoth leaves the blocks as they are stored if only one of two revisions has a layout for them.
func arrangeBoth(before, after *Value) (_, _ *Value) {
	hasNoLayout := func(v *Value) bool { return v.Get(blocksKey) != nil && v.Get(layoutKey) == nil }
	if hasNoLayout(before) || hasNoLayout(after) {
		return before, after
	}
	return arrange(before), arrange(after)
}

// layoutOf returns the elements of the layout of a mapping.
func layoutOf(v *Value) []Entry {
	if items := v.Get(layoutKey).Get("items"); items.is(List) {
		return items.Entries
	}
	return nil
}

// inOrder returns the blocks that a layout lists, and then the others, which Volto does not show.
func inOrder(blocks *Value, layout []Entry) []Entry {
	places := map[string]int{}
	for i, e := range slices.Backward(layout) {
		places[e.Value.Text] = i + 1
	}
	place := func(e Entry) int { return cmp.Or(places[e.ID], math.MaxInt) }

	all := slices.Clone(blocks.Entries)
	slices.SortFunc(all, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(place(a), place(b)), cmp.Compare(a.ID, b.ID))
	})
	for i, e := range all {
		name := fmt.Sprint("block ", places[e.ID])
		if places[e.ID] == 0 {
			name = "unlisted block " + e.Key
		}
		all[i].Key = strings.TrimSuffix(fmt.Sprintf("%s, %.50s", name, e.Value.text("@type")), ", ")
	}
	return all
}

// isInBlocks reports whether the comparison of the arranged blocks of two mappings shows all that differs in their
// layouts. If before has no blocks, those of after are shown in their order.
func isInBlocks(before, after *Value) bool {
	if before.Get(blocksKey) == nil && before.Get(layoutKey) == nil {
		return listsEachBlock(after)
	}
	if !listsEachBlock(before) || !listsEachBlock(after) {
		return false
	}

	old, current := before.Get(layoutKey), after.Get(layoutKey)
	return old.Class == current.Class && old.Get("items").Class == current.Get("items").Class
}

// listsEachBlock reports whether the layout of a mapping has the id of each block once, and nothing else.
func listsEachBlock(v *Value) bool {
	blocks := v.Get(blocksKey)
	layout := v.Get(layoutKey)
	if !blocks.is(Mapping) || !layout.Get("items").is(List) || len(layout.Entries) != 1 {
		return false
	}

	isListed := map[string]bool{}
	for _, e := range layoutOf(v) {
		isListed[e.Value.Text] = e.Value.is(String)
	}
	isUnlisted := func(e Entry) bool { return !isListed[e.ID] }
	return len(layoutOf(v)) == len(blocks.Entries) && !slices.ContainsFunc(blocks.Entries, isUnlisted)
}

// isSlate reports whether a value is a list of the elements of Slate or Plate.
func isSlate(v *Value) bool {
	isOther := func(e Entry) bool { return !isElement(e.Value) }
	return v.is(List) && len(v.Entries) > 0 && !v.isPartial && !slices.ContainsFunc(v.Entries, isOther)
}

func isElement(node *Value) bool {
	children := node.Get("children")
	isOther := func(e Entry) bool { return !isElement(e.Value) && !isLeaf(e.Value) }
	return node.is(Mapping) && children.is(List) && !slices.ContainsFunc(children.Entries, isOther)
}

func isLeaf(node *Value) bool { return node.is(Mapping) && node.Get("text").is(String) }

// slateMarkup returns the elements of Slate as a text like HTML, with a line for each. ok is false for other values.
// The tags have all other entries of the nodes, so a change of a link or a style is a change of the text.
func slateMarkup(v *Value) (_ string, ok bool) {
	if !isSlate(v) {
		return "", false
	}
	var text strings.Builder
	for i, e := range v.Entries {
		if i > 0 {
			text.WriteString("\n")
		}
		writeNode(&text, e.Value)
	}
	return text.String(), true
}

func writeNode(text *strings.Builder, node *Value) {
	contentKey := "text"
	if isElement(node) {
		contentKey = "children"
	}
	name := node.text("type")

	var settings []string
	for _, e := range node.Entries {
		if e.ID != contentKey && (e.ID != "type" || name == "") {
			f := formatter{limit: math.MaxInt, isLiteral: true}
			f.value(e.Value)
			settings = append(settings, " "+e.Key+"="+f.String())
		}
	}
	if contentKey == "text" && name == "" && settings == nil {
		text.WriteString(node.text("text"))
		return
	}

	slices.Sort(settings)
	name = cmp.Or(name, "span")
	text.WriteString("<" + name + strings.Join(settings, "") + ">")
	content := node.Get(contentKey)
	text.WriteString(content.Text)
	for _, child := range content.Entries {
		writeNode(text, child.Value)
	}
	text.WriteString("</" + name + ">")
}
