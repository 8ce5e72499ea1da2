package zconfig

import (
	"cmp"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
)

func (p *parser) directive(at Position, line string) error {
	name, argument := cutWord(line)
	switch {
	case name != "define" && name != "import" && name != "include":
		return at.Errorf("unknown directive %%%s: expected %%define, %%import or %%include, in lower case", name)
	case argument == "":
		return at.Errorf("%%%s needs an argument", name)
	case name == "define":
		return p.define(at, argument)
	}
	value, err := p.substitute(at, argument)
	if err != nil || name == "import" {
		return err
	}
	return p.include(value)
}

func (p *parser) define(at Position, argument string) (err error) {
	name, rest := cutName(argument)
	text := strings.TrimLeftFunc(rest, isSpace)
	if name == "" || rest != "" && text == rest {
		return at.Errorf("%%define needs a name of letters, digits and '_', then a space and the value")
	}
	key := strings.ToLower(name)
	// ZConfig compares the old value after substitution with the new one before it.
	if old, ok := p.defines[key]; ok && old.Text != text {
		return at.Errorf("%s is already defined at %s", name, old.At)
	}
	p.defines[key], err = p.substitute(at, text)
	return err
}

func (p *parser) include(v Value) error {
	path, err := includedPath(v)
	switch p.includes++; {
	case err != nil:
		return err
	case slices.Contains(p.files, path):
		return v.At.Errorf("%s includes itself", path)
	case len(p.files) > maxIncludeDepth:
		return v.At.Errorf("includes are nested more than %d deep", maxIncludeDepth)
	case p.includes > maxIncludes:
		return v.At.Errorf("the configuration has more than %d includes", maxIncludes)
	}
	content, err := p.load(path)
	if err != nil {
		return v.At.Errorf("%%include").Because(err)
	}
	return p.file(path, string(content))
}

// includedPath returns the file of an %include, whose argument is a URL relative to the including file.
func includedPath(v Value) (string, error) {
	if err := v.complete(); err != nil {
		return "", err
	}
	u, err := url.Parse(escapeStrayPercents(v.Text))
	if err != nil || strings.ContainsAny(v.Text, "#?") {
		return "", v.At.Errorf("%%include takes a URL: write '#' as %%23, '?' as %%3F and ':' as %%3A")
	}
	if u.Scheme != "" && u.Scheme != "file" || u.Host != "" && u.Host != "localhost" || u.Opaque != "" {
		return "", v.At.Errorf("%%include of a URL: only local files are read").
			Remedy("give a copy of the configuration that includes a local file by its path")
	}
	if filepath.IsAbs(u.Path) {
		return filepath.Clean(u.Path), nil
	}
	return filepath.Join(filepath.Dir(v.At.File), u.Path), nil
}

// escapeStrayPercents escapes each '%' that begins no escape: Python takes it literally.
func escapeStrayPercents(text string) string {
	parts := strings.Split(text, "%")
	for i, part := range parts[1:] {
		if _, err := url.PathUnescape("%" + part); err != nil {
			parts[i+1] = "25" + part
		}
	}
	return strings.Join(parts, "%")
}

// substitute replaces $$, $NAME, ${NAME} and $(VARIABLE).
func (p *parser) substitute(at Position, text string) (Value, error) {
	var b strings.Builder
	unset := ""
	for {
		literal, after, found := strings.Cut(text, "$")
		if b.WriteString(literal); !found {
			return Value{b.String(), unset, at}, nil
		}
		inserted, rest, err := p.reference(at, after)
		if err != nil {
			return Value{}, err
		}
		if p.substituted += len(inserted.Text); p.substituted > maxSubstituted {
			return Value{}, at.Errorf("substitutions insert more than %d bytes", maxSubstituted)
		}
		b.WriteString(inserted.Text)
		text, unset = rest, cmp.Or(unset, inserted.Unset)
	}
}

// reference returns the value of the reference with which the text after a '$' begins, and the rest of the text.
func (p *parser) reference(at Position, text string) (Value, string, error) {
	closing := ""
	switch {
	case strings.HasPrefix(text, "$"):
		return Value{Text: "$"}, text[1:], nil
	case strings.HasPrefix(text, "{"):
		closing = "}"
	case strings.HasPrefix(text, "("):
		closing = ")"
	}
	name, rest := cutName(text[len(closing):])
	rest, closed := strings.CutPrefix(rest, closing)
	if name == "" || !closed {
		return Value{}, "", at.Errorf("'$' must begin $NAME, ${NAME}, $(VARIABLE) or $$")
	}
	if closing == ")" {
		if value, ok := p.env(name); ok {
			return Value{Text: value}, rest, nil
		}
		return Value{Unset: name}, rest, nil
	}
	value, ok := p.defines[strings.ToLower(name)]
	if !ok {
		return Value{}, "", at.Errorf("$%s has no %%define; an environment variable is written $(%s)", name, name)
	}
	return value, rest, nil
}

// cutName returns the identifier with which a text begins, and the rest.
func cutName(text string) (name, rest string) {
	for i, c := range text {
		if c != '_' && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (i == 0 || c < '0' || c > '9') {
			return text[:i], text[i:]
		}
	}
	return text, ""
}
