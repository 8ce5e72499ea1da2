package config

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// Change gives a setting one value.
type Change struct {
	// Storage is the database that gets the setting; "": the top level, which a database's own value still overrides.
	Storage     string
	Name, Value string
}

// SetInFile is Set for a file, which keeps its owner and mode. A crash leaves the old file or the new one.
func SetInFile(path string, known []string, changes ...Change) error {
	f, err := durable.Open(path, unix.O_RDWR, 0) // as root, it refuses a link that an untrusted user has made
	if err != nil {
		return err
	}
	f.Close()
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	dir, err := durable.OpenDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	if unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB) == unix.EWOULDBLOCK { // some directories have no locks
		return fault.New(fault.Busy, "another program is changing %s", path).Remedy("run the command again")
	}
	defer unix.Flock(int(dir.Fd()), unix.LOCK_UN)

	old, err := durable.ReadFile(path, maxFile)
	if err != nil {
		return err
	}
	if _, err := Parse(path, old, known); err != nil {
		return err
	}
	changed, err := Set(old, known, changes...)
	if err != nil {
		return fault.New(nil, "cannot change %s", path).Because(err).Keeping("the file is unchanged").
			Remedy("make that change with an editor")
	}
	if bytes.Equal(changed, old) {
		return nil
	}
	return durable.WriteFile(path, path, changed)
}

// Set returns the content of a file with settings added or replaced, as rewrite formats it. The file must be valid.
// Its errors do not quote a value, which may be secret.
func Set(content []byte, known []string, changes ...Change) (_ []byte, err error) {
	for _, c := range changes {
		if !slices.Contains(known, c.Name) || c.Value == "" {
			return nil, fmt.Errorf("cannot set %s: the setting is unknown, or its value is empty", c.Name)
		}
		replace := func(*yaml.Node) *yaml.Node { return textNode(c.Value) }
		if content, err = rewrite(content, known, edit{c.Storage, c.Name, []string{c.Value}, replace}); err != nil {
			return nil, fmt.Errorf("cannot set %s: %w", c.Name, err)
		}
	}
	return content, nil
}

// Append is Set for one more value at the end of a list of one database. A list that the database inherits or shares
// is copied, so the other databases keep theirs.
func Append(content []byte, known []string, storage, name, value string) ([]byte, error) {
	file, err := Parse("", content, known)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(file.Storages, func(s Storage) bool { return s.Name == storage })
	if i < 0 {
		return nil, fmt.Errorf("there is no database %q", storage)
	}
	has := file.Storages[i].Settings[name]
	if !has.List && strings.Contains(strings.Join(has.Values, ""), ",") { // in a list, a comma separates nothing
		return nil, fmt.Errorf("the setting %q has commas, but no brackets: write it as [FIRST, SECOND]", name)
	}

	extend := func(list *yaml.Node) *yaml.Node {
		if list.Kind != yaml.SequenceNode {
			list = &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
			for _, item := range has.Values {
				list.Content = append(list.Content, textNode(item))
			}
		}
		list.Content = append(list.Content, textNode(value))
		return list
	}
	return rewrite(content, known, edit{storage, name, append(slices.Clone(has.Values), value), extend})
}

// textNode returns a value that gets quotes only if it needs them.
func textNode(value string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: value}
	if n.ShortTag() == "!!null" {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
