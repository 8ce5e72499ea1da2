package config

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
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

// Set returns the content of a file with settings added or replaced. All other bytes stay, so comments do. The file
// must be valid. Its errors do not quote a value, which may be secret.
//
// It tries the usual layouts, and takes the first that parses to exactly the change.
func Set(content []byte, known []string, changes ...Change) (_ []byte, err error) {
	for _, c := range changes {
		if content, err = set(content, known, c); err != nil {
			return nil, fmt.Errorf("cannot set %s: %w", c.Name, err)
		}
	}
	return content, nil
}

func set(content []byte, known []string, c Change) ([]byte, error) {
	if !slices.Contains(known, c.Name) || c.Value == "" {
		return nil, errors.New("the setting is unknown, or its value is empty")
	}
	want, err := readWritten(content, known)
	if err != nil {
		return nil, err
	}
	if c.Storage == Only && len(want) == 1 { // a file without "storages" is that database
		c.Storage = ""
	}
	settings, ok := want[c.Storage]
	if !ok {
		return nil, fmt.Errorf("there is no database %q", c.Storage)
	}
	old, exists := settings[c.Name]
	if slices.Equal(old.Values, []string{c.Value}) {
		return content, nil
	}
	settings[c.Name] = Setting{Values: []string{c.Value}}

	d := newDraft(content)
	candidates := d.additions(c)
	if exists { // an addition also overrides a merged value
		candidates = concat(d.replacements(old, c), candidates)
	}
	for changed := range candidates {
		if got, err := readWritten(changed, known); err == nil && got.equals(want) {
			return changed, nil
		}
	}
	return nil, errLayout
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
		return haveSameValues(Storage{Settings: a}, Storage{Settings: b})
	})
}

// draft makes the texts that may have a change. Most of them are wrong: the caller parses each.
type draft struct {
	content []byte
	lines   []string // with their ends
	end     string   // of a line
}

func newDraft(content []byte) draft {
	d := draft{content: content, lines: strings.SplitAfter(string(content), "\n"), end: "\n"}
	if bytes.Contains(content, []byte("\r\n")) {
		d.end = "\r\n"
	}
	return d
}

// with returns the content with a text in place of the lines from first up to end, which count from 0.
func (d draft) with(first, end int, text string) []byte {
	return []byte(strings.Join(slices.Concat(d.lines[:first], []string{text}, d.lines[end:]), ""))
}

// replacements yields the content with the new value in place of ever longer texts that begin at the old one.
func (d draft) replacements(old Setting, c Change) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		n := old.Line - 1
		if n < 0 || n >= len(d.lines) {
			return
		}
		line := []rune(strings.TrimRight(d.lines[n], "\r\n"))
		if old.Column < 1 || old.Column > len(line) {
			return
		}
		before, rest := string(line[:old.Column-1]), string(line[old.Column-1:])
		after := regexp.MustCompile(`\s+#|\s*[,}]|\s*$`).FindAllStringIndex(rest, maxListLines)
		for _, value := range spellings(c.Value) {
			for _, at := range after {
				isQuoted := strings.ContainsAny(rest[:1], `"'`)
				if isQuoted && !strings.HasSuffix(rest[1:max(at[0], 1)], rest[:1]) {
					continue // the rest of the old value would become a comment
				}
				if !yield(d.with(n, n+1, before+value+d.lines[n][len(before)+at[0]:])) {
					return
				}
			}
		}

		// A list or a text of several lines. Its last line is replaced whole.
		if strings.TrimSpace(before) == "" {
			before += "  "
		}
		for end := n + 1; end <= min(len(d.lines), n+maxListLines); end++ {
			if !yield(d.with(n, end, before+strconv.Quote(c.Value)+d.end)) {
				return
			}
		}
	}
}

// additions yields the content with a new line for the setting: at the top level before the databases, and in a
// database before its first setting.
func (d draft) additions(c Change) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		root, _ := decode(d.content) // it was parsed
		key, databases := pairIn(root, storages)
		for _, value := range spellings(c.Value) {
			setting := c.Name + ": " + value
			var texts [][]byte
			if _, own := pairIn(databases, c.Storage); own != nil && len(own.Content) > 0 {
				texts = d.before(own.Content[0], setting)
			} else if key != nil {
				texts = d.before(key, setting)
			}
			if c.Storage == "" {
				texts = append(texts, d.appended(setting))
			}
			for _, text := range texts {
				if !yield(text) {
					return
				}
			}
		}
	}
}

// before returns the content with a setting before a key: above it and its comment, and in its line, for { }.
func (d draft) before(key *yaml.Node, setting string) [][]byte {
	n := key.Line - 1
	if n >= len(d.lines) || key.Column > len([]rune(d.lines[n])) {
		return nil
	}
	line := []rune(d.lines[n])
	indent, rest := string(line[:key.Column-1]), string(line[key.Column-1:])
	above := n
	for above > 0 && strings.HasPrefix(d.lines[above-1], indent+"#") {
		above--
	}
	if above == 0 { // that comment is about the file
		above = n
	}
	return [][]byte{d.with(above, above, indent+setting+d.end), d.with(n, n+1, indent+setting+", "+rest)}
}

func (d draft) appended(setting string) []byte {
	text := string(d.content)
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += d.end
	}
	return []byte(text + setting + d.end)
}

// pairIn returns the key and the value with a name in a map, which may be nil.
func pairIn(n *yaml.Node, name string) (key, value *yaml.Node) {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil, nil
	}
	for pair := range slices.Chunk(n.Content, 2) {
		if pair[0].Value == name {
			return pair[0], pair[1]
		}
	}
	return nil, nil
}

// spellings returns the ways to write a value, the most readable first.
func spellings(value string) []string {
	if regexp.MustCompile(`^[\w/][\w/.:=?&@%+-]*$`).MatchString(value) {
		return []string{value, strconv.Quote(value)}
	}
	return []string{strconv.Quote(value)}
}

func concat[T any](first, second iter.Seq[T]) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, part := range []iter.Seq[T]{first, second} {
			for item := range part {
				if !yield(item) {
					return
				}
			}
		}
	}
}
