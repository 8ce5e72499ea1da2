package content

import (
	"maps"
	"slices"
	"strings"
)

// The editors Slate and Plate store a tree of elements. Each has "children", and the leaves are runs of "text".

// paragraphTypes are the elements that begin a new paragraph also between runs of text.
var paragraphTypes = []string{"p", "ul", "ol", "li", "h1", "h2", "h3", "h4", "h5", "h6", "blockquote"}

// children adds the children of an element.
func (p *pageText) children(element map[string]any) {
	children, _ := element["children"].([]any)
	if !slices.ContainsFunc(children, isRun) {
		for _, child := range children {
			p.child(child)
		}
		return
	}

	var line inlineText
	for _, child := range children {
		if !line.join(child) {
			p.flush(&line)
			p.child(child)
		}
	}
	p.flush(&line)
}

// child adds an element that is no part of a paragraph. Plate has blocks of Volto among them.
func (p *pageText) child(value any) {
	element, _ := value.(map[string]any)
	if element["@type"] != nil {
		p.block(element)
	} else {
		p.value("children", value, false)
	}
}

func isRun(value any) bool {
	node, _ := value.(map[string]any)
	_, hasText := node["text"].(string)
	return hasText && node["type"] == nil && node["@type"] == nil && node["title"] == nil
}

// inlineText is a paragraph that is being joined.
type inlineText struct {
	strings.Builder
	// details are the other entries of its runs and links, such as a footnote.
	details []any
	// rest are the children of its links that are no runs.
	rest []any
}

// join appends a run, or the runs within a link or another mark. It returns false for any other value.
func (line *inlineText) join(value any) bool {
	node, isDict := value.(map[string]any)
	kind, _ := node["type"].(string)
	if !isDict || node["@type"] != nil || slices.Contains(paragraphTypes, kind) {
		return false
	}

	details := maps.Clone(node)
	text, hasText := node["text"].(string)
	if hasText {
		line.WriteString(text)
		delete(details, "text")
	}
	children, hasChildren := node["children"].([]any)
	if hasChildren {
		delete(details, "children")
	}
	if len(details) > 0 {
		line.details = append(line.details, details)
	}

	for _, child := range children {
		if !line.join(child) {
			line.rest = append(line.rest, child)
		}
	}
	return true
}

// flush adds a paragraph, and begins the next.
func (p *pageText) flush(line *inlineText) {
	p.addRunning(line.String())
	p.value("", line.details, true)
	for _, child := range line.rest {
		p.child(child)
	}
	*line = inlineText{}
}
