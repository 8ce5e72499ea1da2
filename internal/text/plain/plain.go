// Package plain makes text that others wrote safe to print: a path, a host name or the message of a server may hold
// the commands of a terminal, marks that turn the direction of writing, or bytes that are no text.
package plain

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line returns s with an escape (\x1b) in place of each byte of what does not print as itself, line breaks too.
func Line(s string) string {
	if strings.IndexFunc(s, func(r rune) bool { return !prints(r) }) < 0 {
		return s
	}
	text, rest := escape(nil, []byte(s), false)
	return fmt.Sprintf("%s%s", text, escaped(rest))
}

// prints reports whether a rune prints as itself. An invalid byte comes as utf8.RuneError, which need not be one.
func prints(r rune) bool { return r != utf8.RuneError && unicode.IsPrint(r) }

// escape appends p to text with the escapes. rest is the beginning of a character at the end of p.
func escape(text, p []byte, breaks bool) (_, rest []byte) {
	for len(p) > 0 && utf8.FullRune(p) {
		r, n := utf8.DecodeRune(p)
		if unicode.IsPrint(r) && (r != utf8.RuneError || n > 1) || r == '\n' && breaks {
			text = append(text, p[:n]...)
		} else {
			text = append(text, escaped(p[:n])...)
		}
		p = p[n:]
	}
	return text, p
}

func escaped(p []byte) (s string) {
	for _, b := range p {
		s += fmt.Sprintf(`\x%02x`, b)
	}
	return s
}

// Writer writes text to W as Line returns it, but keeps line breaks.
type Writer struct {
	W    io.Writer
	rest []byte // of the last Write: a character that is not complete
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	text, rest := escape(nil, append(w.rest, p...), true)
	w.rest = append([]byte(nil), rest...)
	if _, err := w.W.Write(text); err != nil {
		return 0, err
	}
	return len(p), nil
}
