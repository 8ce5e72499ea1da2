// Package zconfig reads the configuration of a ZEO server or of Zope, and finds the storages in it.
//
//	%define VAR /srv/zeo
//	<filestorage 1>
//	  path $VAR/Data.fs
//	</filestorage>
//
// It has the syntax of Python's ZConfig, without schemas: every section and key is accepted, and %import is ignored.
// Unlike ZConfig, it skips a byte order mark, includes only local files, and accepts an unset $(VARIABLE) in a value
// that nobody needs, since start scripts set variables for the server alone.
package zconfig

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"unicode"

	"zodbrepl/internal/fault"
)

// The limits of a file together with all that it includes.
const (
	maxBytes        = 1 << 20 // that are read
	maxSubstituted  = 4 << 20 // bytes that substitutions insert
	maxIncludes     = 256
	maxIncludeDepth = 16
	maxSectionDepth = 32
)

// Position is a line of a file.
type Position struct {
	File string
	Line int // from 1
}

func (p Position) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

// Errorf returns an error of the kind fault.Usage about this line.
func (p Position) Errorf(format string, args ...any) *fault.Error {
	return fault.New(fault.Usage, "%s: %s", p, fmt.Sprintf(format, args...)).
		Remedy("correct that line, or give the file with which the server starts")
}

// Section is a whole file, or a section of it. Its type, its name and its keys are in lower case.
type Section struct {
	Type, Name string
	Values     map[string][]Value
	Sections   []*Section
	At         Position
}

// Value is a value after substitution.
type Value struct {
	Text  string
	Unset string // an environment variable that the value needs and that is not set; then Text is incomplete
	At    Position
}

// complete returns an error if the text is not known.
func (v Value) complete() error {
	if v.Unset == "" {
		return nil
	}
	return v.At.Errorf("the environment variable %s is not set", v.Unset).
		Remedy("set %s to the value that the server has, and run the command again", v.Unset)
}

// Read reads a file and those that it includes. env looks up an environment variable, as os.LookupEnv does.
func Read(path string, env func(string) (string, bool)) (*Section, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	return (&parser{env: env, load: loadFile}).read(path)
}

// loadFile returns the content of a file, or enough of it to exceed the limit. It does not wait for a FIFO.
func loadFile(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !fi.Mode().IsRegular() {
		return nil, &os.PathError{Op: "read", Path: path, Err: errors.New("not a regular file")}
	}
	return io.ReadAll(io.LimitReader(f, maxBytes+1))
}

type parser struct {
	env     func(string) (string, bool)
	load    func(path string) ([]byte, error)
	defines map[string]Value
	files   []string   // that are being read, the outermost first
	open    []*Section // the root, and the sections that have not ended

	bytes, substituted, includes int // so far
}

func (p *parser) read(path string) (*Section, error) {
	content, err := p.load(path)
	if err != nil {
		return nil, fault.New(nil, "").Because(err).Remedy("give the zeo.conf or zope.conf of the site")
	}
	root := &Section{Values: map[string][]Value{}, At: Position{path, 1}}
	p.defines, p.open = map[string]Value{}, []*Section{root}
	return root, p.file(path, string(content))
}

// file adds the lines of a file to the open section. A section ends in the file in which it begins.
func (p *parser) file(path, content string) error {
	if strings.Contains(content, "\x00") {
		return fault.New(fault.Usage, "%s is not a text file in UTF-8", path).
			Remedy("give the zeo.conf or zope.conf of the site")
	}
	if p.bytes += len(content); p.bytes > maxBytes {
		return fault.New(fault.Usage, "%s: the configuration has more than %d bytes", path, maxBytes).
			Remedy("give a file with only the sections of the storages")
	}
	p.files = append(p.files, path)
	at, outer := Position{File: path}, len(p.open)
	for line := range strings.Lines(strings.TrimPrefix(content, "\ufeff")) {
		at.Line++
		if err := p.line(at, strings.TrimFunc(line, isSpace), outer); err != nil {
			return err
		}
	}
	if s := p.current(); len(p.open) > outer {
		return s.At.Errorf("<%s> is not closed", s.Type)
	}
	p.files = p.files[:len(p.files)-1]
	return nil
}

func (p *parser) current() *Section { return p.open[len(p.open)-1] }

// line reads one line. Its errors do not repeat values, which may be passwords.
func (p *parser) line(at Position, line string, outer int) error {
	switch {
	case line == "" || line[0] == '#':
		return nil
	case line[0] == '%':
		return p.directive(at, line[1:])
	case line[0] != '<':
		return p.pair(at, line)
	case !strings.HasSuffix(line, ">"):
		return at.Errorf("a line that begins with '<' must end with '>'")
	case line[1] != '/':
		return p.begin(at, line[1:len(line)-1])
	}
	ended := strings.ToLower(strings.TrimRightFunc(line[2:len(line)-1], isSpace))
	if len(p.open) == outer {
		return at.Errorf("</%s> closes no section of this file", ended)
	}
	if s := p.current(); s.Type != ended {
		return at.Errorf("</%s> does not close <%s> of line %d", ended, s.Type, s.At.Line)
	}
	p.open = p.open[:len(p.open)-1]
	return nil
}

func (p *parser) begin(at Position, header string) error {
	header, isEmpty := strings.CutSuffix(strings.ToLower(header), "/")
	kind, rest := cutWord(header)
	name, rest := cutWord(rest)
	if kind == "" || rest != "" {
		return at.Errorf("a section begins with <TYPE> or <TYPE NAME>")
	}
	if len(p.open) > maxSectionDepth {
		return at.Errorf("sections are nested more than %d deep", maxSectionDepth)
	}
	s := &Section{Type: kind, Name: name, Values: map[string][]Value{}, At: at}
	p.current().Sections = append(p.current().Sections, s)
	if !isEmpty {
		p.open = append(p.open, s)
	}
	return nil
}

func (p *parser) pair(at Position, line string) error {
	key, text := cutWord(line)
	if key == "" {
		return at.Errorf("expected a key and its value")
	}
	value, err := p.substitute(at, text)
	key, values := strings.ToLower(key), p.current().Values
	values[key] = append(values[key], value)
	return err
}

// cutWord returns the word with which a text begins, and the rest without the white space between them.
func cutWord(text string) (word, rest string) {
	end := strings.IndexFunc(text, func(r rune) bool { return isSpace(r) || r == '(' || r == ')' })
	if end < 0 {
		return text, ""
	}
	return text[:end], strings.TrimLeftFunc(text[end:], isSpace)
}

// isSpace reports whether Python takes a character for white space.
func isSpace(r rune) bool { return unicode.IsSpace(r) || r >= 0x1c && r <= 0x1f }
