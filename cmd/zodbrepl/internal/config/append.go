package config

import (
	"bytes"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Append returns the content of a file with one more value at the end of a list of one database. A missing list is
// written before that database's setting beside. All other bytes stay, so comments do. The file must be valid.
//
// It tries the usual layouts, and takes the first that parses to exactly this change.
func Append(content []byte, known []string, storage, name, value, beside string) ([]byte, error) {
	file, err := Parse("", content, known)
	i := slices.IndexFunc(file.Storages, func(s Storage) bool { return s.Name == storage })
	if err != nil || i < 0 {
		return nil, errors.Join(err, errLayout)
	}
	settings := file.Storages[i].Settings
	old := settings[name]
	if !old.List && slices.ContainsFunc(old.Values, func(v string) bool { return strings.Contains(v, ",") }) {
		return nil, errLayout // in a list, the comma would no longer separate values
	}
	settings[name] = Setting{Values: append(slices.Clone(old.Values), value)}
	lines := strings.SplitAfter(string(content), "\n")
	for _, e := range edits(name, value, old, settings[beside], bytes.Contains(content, []byte("\r\n"))) {
		form := regexp.MustCompile(e.form)
		for n := max(e.line-1, 0); n < min(len(lines), e.line+maxListLines); n++ {
			line := strings.TrimRight(lines[n], "\r\n")
			if !form.MatchString(line) {
				continue
			}
			line = form.ReplaceAllString(line, e.with) + lines[n][len(line):]
			changed := []byte(strings.Join(slices.Concat(lines[:n], []string{line}, lines[n+1:]), ""))
			if got, err := Parse("", changed, known); err == nil &&
				slices.EqualFunc(got.Storages, file.Storages, haveSameValues) {
				return changed, nil
			}
		}
	}
	return nil, errLayout
}

var errLayout = errors.New("the setting has a layout that cannot be edited safely")

// maxListLines is how far the end of a list may be from its beginning.
const maxListLines = 100

// edit replaces a line of some form, from a line on.
type edit struct {
	line       int
	form, with string
}

func edits(name, value string, old, beside Setting, isCRLF bool) []edit {
	const comment = `((?:\s+#.*)?\s*)$`
	end := "\n"
	if isCRLF {
		end = "\r\n"
	}
	key, item := `^(\s*`+regexp.QuoteMeta(name)+`:\s+)`, strings.ReplaceAll(strconv.Quote(value), "$", "$$")
	switch {
	case old.Values == nil:
		return []edit{
			{beside.Line, key + `\[\s*\]`, "${1}[" + item + "]"},
			{beside.Line, `^( *)\w.*`, "${1}" + name + ": [" + item + "]" + end + "${0}"},
		}
	case old.List:
		return []edit{
			{old.Line, `^(.*?),?\s*\]` + comment, "${1}, " + item + "]${2}"},
			{old.Line, `^( *- +).*`, "${0}" + end + "${1}" + item},
		}
	}
	only := strings.ReplaceAll(strconv.Quote(old.Values[0]), "$", "$$")
	return []edit{{old.Line, key + `.*?` + comment, "${1}[" + only + ", " + item + "]${2}"}}
}

func haveSameValues(a, b Storage) bool {
	return a.Name == b.Name &&
		maps.EqualFunc(a.Settings, b.Settings, func(x, y Setting) bool { return slices.Equal(x.Values, y.Values) })
}
