package config

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"go.yaml.in/yaml/v3"
)

// decode returns the root of the only document, nil if there is none.
func decode(content []byte) (*yaml.Node, error) {
	var doc, more yaml.Node
	d := yaml.NewDecoder(bytes.NewReader(content))
	switch err := d.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		return nil, err
	case !errors.Is(d.Decode(&more), io.EOF):
		return nil, errors.New("there is more than one document")
	}
	return doc.Content[0], nil
}

func unaliased(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// each calls do with the pairs of a map, which has no key twice, and with those that its merge key "<<" adds.
func (r reader) each(n *yaml.Node, do func(key, value *yaml.Node) error) error {
	return walk{r, do, map[string]bool{}, map[*yaml.Node]bool{}}.pairs(n)
}

// walk visits a map, then those that it merges. The first value of a key counts.
type walk struct {
	reader
	do   func(key, value *yaml.Node) error
	seen map[string]bool
	open map[*yaml.Node]bool
}

func (w walk) pairs(n *yaml.Node) error {
	switch {
	case n.Kind != yaml.MappingNode:
		return w.wrong(n, "this is not a map of settings (name: value)")
	case w.open[n]:
		return w.wrong(n, "this map merges itself").Remedy("remove its alias after <<")
	case len(w.open) > 0: // overridden keys and empty maps are work, too
		if w.expanded.merged += 1 + len(n.Content)/2; w.expanded.merged > maxValues {
			return w.wrong(n, "the file has more than %d values when its merge keys are expanded", maxValues).
				Remedy("write the settings for all databases at the top level")
		}
	}
	w.open[n] = true
	defer delete(w.open, n)
	var merged []*yaml.Node
	lines := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], unaliased(pair[1])
		if key.Kind != yaml.ScalarNode {
			return w.wrong(key, "the name of a setting must be text")
		}
		if line := lines[key.Value]; line > 0 {
			return w.wrong(key, "%s is given twice, first in line %d", key.Value, line).
				Remedy("remove one of the two")
		}
		lines[key.Value] = key.Line
		if key.Tag == "!!merge" {
			merged = append(merged, items(value)...)
		} else if !w.seen[key.Value] {
			w.seen[key.Value] = true
			if err := w.do(key, value); err != nil {
				return err
			}
		}
	}
	for _, other := range merged {
		if err := w.pairs(unaliased(other)); err != nil {
			return err
		}
	}
	return nil
}

// items returns those of a list, or else the node itself.
func items(n *yaml.Node) []*yaml.Node {
	if n.Kind == yaml.SequenceNode {
		return n.Content
	}
	return []*yaml.Node{n}
}

func isText(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Value != "" && n.Tag != "!!null"
}

// ParseList parses a list of texts in the syntax of the file: ["/mnt/a, b", /mnt/c]. An empty list is not nil.
func ParseList(text string) ([]string, error) {
	root, _ := decode([]byte(text))
	if root == nil || root.Kind != yaml.SequenceNode ||
		slices.ContainsFunc(root.Content, func(n *yaml.Node) bool { return !isText(n) }) {
		return nil, errors.New(`not a valid list: write ["FIRST", "SECOND"]`)
	}
	values := []string{}
	for _, item := range root.Content {
		values = append(values, item.Value)
	}
	return values, nil
}
