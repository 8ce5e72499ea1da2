package config

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	"zodbrepl/internal/text/textfile"
)

// edit changes one setting of a database, or of the top level if storage is "".
type edit struct {
	storage, name string
	values        []string                        // of the setting afterwards
	node          func(old *yaml.Node) *yaml.Node // returns the new value; old is empty if there is none
}

var errLayout = errors.New("the file has a layout, such as an anchor, in which another value would change too")

// rewrite returns the content of a file after an edit, as UTF-8. Comments, anchors, quotes and brackets stay; blank
// lines and the width of the indentation do not. It reads the result again, and refuses one with any other change.
func rewrite(content []byte, known []string, e edit) ([]byte, error) {
	want, err := readWritten(content, known)
	if err != nil {
		return nil, err
	}
	if e.storage == Only && len(want) == 1 { // a file without "storages" is that database
		e.storage = ""
	}
	if want[e.storage] == nil {
		return nil, fmt.Errorf("there is no database %q", e.storage)
	}
	if slices.Equal(want[e.storage][e.name].Values, e.values) {
		return content, nil
	}
	want[e.storage][e.name] = Setting{Values: e.values}

	var doc yaml.Node
	if err := yaml.Unmarshal(textfile.Decode(content), &doc); err != nil {
		return nil, err
	}
	if err := e.apply(&doc); err != nil {
		return nil, err
	}
	changed, err := encode(&doc)
	if err != nil {
		return nil, err
	}

	if got, err := readWritten(changed, known); err != nil || !got.equals(want) {
		return nil, errLayout
	}
	return changed, nil
}

// apply changes a document. It adds a missing setting at the end of its map, but before the databases.
func (e edit) apply(doc *yaml.Node) error {
	if len(doc.Content) == 0 {
		return errors.New("the file has no settings")
	}
	settings := doc.Content[0]
	if e.storage != "" {
		settings = valueIn(valueIn(settings, storages), e.storage)
	}
	if settings == nil || settings.Kind != yaml.MappingNode {
		return errLayout
	}

	if old := settingIn(settings, e.name); old != nil {
		n := e.node(old)
		old.Kind, old.Style, old.Tag, old.Value, old.Content = n.Kind, n.Style, n.Tag, n.Value, n.Content
		return nil
	}
	at := len(settings.Content)
	if databases := valueIn(settings, storages); databases != nil {
		at = slices.Index(settings.Content, databases) - 1
	}
	settings.Content = slices.Insert(settings.Content, at, textNode(e.name), e.node(new(yaml.Node)))
	return nil
}

// valueIn returns the value of a key that is written in a map, and not merged into it. Both may be nil.
func valueIn(n *yaml.Node, name string) *yaml.Node {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}
	for pair := range slices.Chunk(n.Content, 2) {
		if pair[0].Value == name {
			return pair[1]
		}
	}
	return nil
}

// settingIn is valueIn for a setting, which may be written in a group: keep-within as keep: {within: 14d}.
func settingIn(settings *yaml.Node, name string) *yaml.Node {
	for i, c := range name {
		if c != '-' {
			continue
		}
		if value := valueIn(valueIn(settings, name[:i]), name[i+1:]); value != nil {
			return value
		}
	}
	return valueIn(settings, name)
}

func encode(doc *yaml.Node) ([]byte, error) {
	restyle(doc)
	var b bytes.Buffer
	out := yaml.NewEncoder(&b)
	out.SetIndent(2)
	err := errors.Join(out.Encode(doc), out.Close())
	return b.Bytes(), err
}

// restyle avoids two faults of the encoder: it writes "!!merge" before each "<<", and adds a line to a folded text
// that has an indented one.
func restyle(n *yaml.Node) {
	if n.Tag == "!!merge" {
		n.Tag = ""
	}
	if n.Style == yaml.FoldedStyle {
		n.Style = yaml.LiteralStyle
	}
	for _, child := range n.Content {
		restyle(child)
	}
}

// written has the settings as a file has them, by the name of the database; "" is the top level.
type written map[string]map[string]Setting

func readWritten(content []byte, known []string) (written, error) {
	if _, err := Parse("", content, known); err != nil {
		return nil, err
	}
	all := written{"": {}}
	root, err := decode(content)
	if err != nil || root == nil || root.Kind != yaml.MappingNode {
		return all, err
	}
	r := reader{known: known, expanded: new(size)}
	return all, r.each(root, func(key, value *yaml.Node) error {
		if key.Value != storages {
			return r.setting(all[""], "", key, value)
		}
		return r.each(value, func(name, settings *yaml.Node) error {
			own := map[string]Setting{}
			all[name.Value] = own
			return r.each(settings, func(key, value *yaml.Node) error { return r.setting(own, "", key, value) })
		})
	})
}

func (w written) equals(other written) bool {
	return maps.EqualFunc(w, other, func(a, b map[string]Setting) bool {
		return maps.EqualFunc(a, b, func(x, y Setting) bool { return slices.Equal(x.Values, y.Values) })
	})
}
