package ssh

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/internal/text/textfile"
)

// line is a line of ssh's configuration: a keyword, blanks or a =, and at least one word.
type line struct {
	where   string // file:number
	keyword string // as it is written
	key     string // in lower case
	words   []string
}

// readLines reads a file of ssh's configuration, without the files that it includes, and without unrelated lines.
func readLines(name string) (lines []line, err error) {
	b, err := textfile.Read(name)
	if err != nil {
		return nil, err
	}
	for i, text := range strings.Split(string(b), "\n") {
		if text = strings.TrimSpace(text); text == "" || text[0] == '#' {
			continue
		}
		end := strings.IndexAny(text+" ", " \t=")
		l := line{where: fmt.Sprintf("%s:%d", name, i+1), keyword: strings.Trim(text[:end], `"`)}
		l.key = strings.ToLower(l.keyword)
		if usageOf(l.key) == unrelated && l.key != "host" && l.key != "match" && l.key != "include" {
			continue
		}
		rest := strings.TrimPrefix(strings.TrimSpace(text[end:]), "=")
		if l.words, err = words(rest); err == nil && len(l.words) == 0 {
			err = errors.New("the value is missing")
		}
		if err != nil {
			return nil, l.wrong(err)
		}
		lines = append(lines, l)
	}
	return lines, nil
}

// wrong names the line in an error.
func (l line) wrong(err error) error { return fmt.Errorf("%s: %s: %w", l.where, l.keyword, err) }

// words splits a value at blanks, up to a word that begins with #. Quotes of either kind keep blanks in a word, and a
// backslash takes the meaning from a quote, a backslash or a blank.
func words(s string) (out []string, err error) {
	for s = strings.TrimLeft(s, " \t"); s != "" && s[0] != '#'; s = strings.TrimLeft(s, " \t") {
		var word []byte
		quote := byte(0)
		for ; s != "" && (quote != 0 || s[0] != ' ' && s[0] != '\t'); s = s[1:] {
			switch c := s[0]; {
			case c == '\\' && len(s) > 1 && (strings.Contains(`'"\`, s[1:2]) || quote == 0 && s[1] == ' '):
				s = s[1:]
				word = append(word, s[0])
			case quote == 0 && (c == '"' || c == '\''):
				quote = c
			case quote != 0 && c == quote:
				quote = 0
			default:
				word = append(word, c)
			}
		}
		if quote != 0 {
			return nil, errors.New("a quote is not closed")
		}
		out = append(out, string(word))
	}
	return out, nil
}

// glob returns the files that a pattern of Include names, as a shell finds them: a wildcard finds no hidden file.
func glob(pattern string) ([]string, error) {
	names, err := filepath.Glob(strings.ReplaceAll(pattern, "[!", "[^"))
	return slices.DeleteFunc(names, func(name string) bool {
		fi, err := os.Stat(name)
		hidden := filepath.Base(name)[0] == '.' && filepath.Base(pattern)[0] != '.'
		return hidden || err == nil && fi.IsDir()
	}), err
}
