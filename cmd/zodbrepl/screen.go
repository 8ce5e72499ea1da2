package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"zodbrepl/internal/plain"
)

// row is a label and its text. Both may be foreign.
type row struct {
	label, text string
	colour      colour // of the label
	atTerminal  string // replaces a text that scripts may read; "": none
}

// colour is one of a terminal, as its commands name it.
type colour string

const (
	bold   colour = "1"
	red    colour = "1;31"
	green  colour = "32"
	yellow colour = "33"
	purple colour = "35"
)

// screen shows rows in the width of a terminal, in colours, and in place. A file or a pipe gets lines of any length.
type screen struct {
	out             io.Writer
	file            *os.File // nil: it is none
	colours, places bool     // what it can do
	isOccupied      bool     // the terminal does not break lines
}

func screenOf(out io.Writer) screen {
	t := screen{out: out}
	if isTerminal(out) {
		t.file = fileOf(out)
		t.places = os.Getenv("TERM") != "dumb" && os.Getenv("TERM") != ""
		t.colours = t.places && os.Getenv("NO_COLOR") == ""
	}
	return t
}

// labelWidth is the number of columns before the text of a row.
const labelWidth = 11

// text returns the rows as lines.
func (t screen) text(rows []row) string {
	width := 0
	if t.file != nil {
		width, _, _ = term.GetSize(int(t.file.Fd()))
	}
	var b strings.Builder
	for _, r := range rows {
		label, pad := plain.Line(r.label), max(labelWidth-1-utf8.RuneCountInString(r.label), 0)
		if t.colours && r.colour != "" {
			label = fmt.Sprintf("\x1b[%sm%s\x1b[0m", r.colour, label)
		}
		text := plain.Line(r.text)
		if t.file != nil && r.atTerminal != "" {
			text = plain.Line(r.atTerminal)
		}
		// A command in a next step can be pasted only if the terminal has broken its line.
		if width-labelWidth >= narrow && (r.label != "next" || t.isOccupied) {
			text = strings.Join(wrap(text, width-labelWidth), "\n"+strings.Repeat(" ", labelWidth))
		}
		b.WriteString(strings.TrimRight(label+strings.Repeat(" ", pad+1)+text, " ") + "\n")
	}
	return b.String()
}

// narrow is the width of a text below which the terminal breaks the lines itself.
const narrow = 20

// occupy takes the whole terminal for replace, and returns what gives it back as it was.
func (t screen) occupy() (leave func()) {
	if !t.places {
		return func() {}
	}
	fmt.Fprint(t.out, "\x1b[?1049h\x1b[?25l\x1b[?7l") // another screen, without a cursor, without breaking lines
	return func() { fmt.Fprint(t.out, "\x1b[?7h\x1b[?25h\x1b[?1049l") }
}

// replace shows rows in place of those before. What does not fit is left out at the end.
func (t screen) replace(rows []row) {
	t.isOccupied = t.places
	text := t.text(rows)
	if !t.places {
		fmt.Fprintln(t.out, text)
		return
	}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if _, height, err := term.GetSize(int(t.file.Fd())); err == nil && height > 0 && len(lines) > height {
		lines = lines[:height]
	}
	fmt.Fprintf(t.out, "\x1b[H%s\x1b[K\x1b[J", strings.Join(lines, "\x1b[K\n"))
}
