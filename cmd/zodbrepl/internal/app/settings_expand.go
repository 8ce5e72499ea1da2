package app

import (
	"slices"
	"strings"
	"unicode"

	"zodbrepl/cmd/zodbrepl/internal/config"
)

// IsPath reports whether the values of the setting may be paths. Shell commands are none: their shell expands them.
func (s Setting) IsPath() bool {
	return HasWord("data repository from targets blobs http-users tls-cert tls-key zeo zeo-cert zeo-key zeo-clients "+
		"zeo-blobs scratch python key", s.Name)
}

// split returns the items of a list that is written with commas. Any other value is one item.
func (s Setting) split(texts []string) (items []string) {
	if !s.IsList() {
		return texts
	}
	for _, text := range texts {
		switch {
		case s.IsPath():
			items = append(items, config.SplitPlaces(text)...)
		case strings.TrimFunc(text, isSeparator) == "": // an empty address is an error, not the absence of a guard
			items = append(items, text)
		default:
			items = append(items, strings.FieldsFunc(text, isSeparator)...)
		}
	}
	return items
}

func isSeparator(r rune) bool { return r == ',' || unicode.IsSpace(r) }

// expand returns values of the file or the environment as the commands use them, and config show prints them.
func (s Setting) expand(values []string) (expanded []string, err error) {
	expanded = slices.Clone(values)
	for i, value := range values {
		if s.IsPath() {
			if value, err = config.ExpandPath(value); err != nil {
				return nil, err
			}
		}
		if HasWord("http serve-http zeo", s.Name) {
			value = withColon(value)
		}
		expanded[i] = value
	}
	return expanded, nil
}

// ExpandFile splits and expands the values of a file, in place.
func ExpandFile(file config.File) (err error) {
	for _, s := range Settings {
		done := map[[2]int][]string{} // by line and column: many databases may have one value
		for _, storage := range file.Storages {
			value, ok := storage.Settings[s.Name]
			if !ok {
				continue
			}
			at := [2]int{value.Line, value.Column}
			if done[at] == nil {
				if !value.List {
					value.Values = s.split(value.Values)
				}
				if done[at], err = s.expand(value.Values); err != nil {
					return Misplaced(file.Path, s, value, err)
				}
			}
			value.Values = done[at]
			storage.Settings[s.Name] = value
		}
	}
	return nil
}

// expandGiven returns the values of an option of the command line. The shell has replaced its variables, but not the ~
// of --data=~/Data.fs.
func (v *Values) expandGiven(o GivenOption) (values []string, err error) {
	values = slices.Clone(o.Values)
	_, placeholder := UsageOf(FindFlag(v.flags, o.Name))
	for _, s := range Settings {
		if s.IsList() && v.command.OptionOf(s.Name) == o.Name {
			values = s.split(values)
		}
	}
	if HasWord("DIR FILE DATA.FS REPOSITORY TARGET", placeholder) || HasWord("python zeo zeo-clients", o.Name) {
		for i := range values {
			if values[i], err = config.ExpandHome(values[i]); err != nil {
				return nil, err
			}
		}
	}
	return values, nil
}
