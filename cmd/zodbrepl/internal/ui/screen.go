package ui

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"zodbrepl/internal/text/plain"
)

// Row is a label and its text. Both may be foreign.
type Row struct {
	Label, Text string
	Colour      Colour // of the label
}

// Colour is one of a terminal, as its commands name it.
type Colour string

const (
	Bold   Colour = "1"
	Red    Colour = "1;31"
	Green  Colour = "32"
	Yellow Colour = "33"
	Purple Colour = "35"
)

// Screen shows rows in the width of a terminal, in colours, and in place. A file or a pipe gets lines of any length.
type Screen struct {
	out             io.Writer
	file            *os.File // nil: it is none
	colours, places bool     // what it can do
	isOccupied      bool     // the terminal does not break lines
}

// ScreenOf returns the screen of a writer, with the abilities that TERM and NO_COLOR allow.
func ScreenOf(out io.Writer) Screen {
	t := Screen{out: out}
	if IsTerminal(out) {
		t.file = fileOf(out)
		t.places = os.Getenv("TERM") != "dumb" && os.Getenv("TERM") != ""
		t.colours = t.places && os.Getenv("NO_COLOR") == ""
	}
	return t
}

// labelWidth is the number of columns before the text of a row.
const labelWidth = 11

// Text returns the rows as lines.
func (t Screen) Text(rows []Row) string {
	width := 0
	if t.file != nil {
		width, _, _ = term.GetSize(int(t.file.Fd()))
	}
	var b strings.Builder
	for _, r := range rows {
		label, pad := plain.Line(r.Label), max(labelWidth-1-utf8.RuneCountInString(r.Label), 0)
		if t.colours && r.Colour != "" {
			label = fmt.Sprintf("\x1b[%sm%s\x1b[0m", r.Colour, label)
		}
		text := plain.Line(r.Text)
		// A command in a next step can be pasted only if the terminal has broken its line.
		isStep := r.Label == "next" || strings.TrimSpace(r.Label) == "to end it"
		if width-labelWidth >= narrow && (!isStep || t.isOccupied) {
			text = strings.Join(Wrap(text, width-labelWidth), "\n"+strings.Repeat(" ", labelWidth))
		}
		b.WriteString(strings.TrimRight(label+strings.Repeat(" ", pad+1)+text, " ") + "\n")
	}
	return b.String()
}

// narrow is the width of a text below which the terminal breaks the lines itself.
const narrow = 20

// Occupy takes the whole terminal for Replace, and returns what gives it back as it was.
func (t Screen) Occupy() (leave func()) {
	if !t.places {
		return func() {}
	}
	fmt.Fprint(t.out, "\x1b[?1049h\x1b[?25l\x1b[?7l") // another screen, without a cursor, without breaking lines
	return func() { fmt.Fprint(t.out, "\x1b[?7h\x1b[?25h\x1b[?1049l") }
}

// Replace shows rows in place of those before. What does not fit is left out at the end.
func (t Screen) Replace(rows []Row) {
	t.isOccupied = t.places
	text := t.Text(rows)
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

// Wrap breaks text into lines of at most width columns, except for a word that is longer.
func Wrap(text string, width int) (lines []string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && utf8.RuneCountInString(line+word) >= width {
			lines = append(lines, line)
			line = ""
		}
		line = strings.TrimLeft(line+" "+word, " ")
	}
	return append(lines, line)
}

// Paint returns a text that is safe to print in a colour, if the screen has colours.
func (t Screen) Paint(colour Colour, text string) string {
	if !t.colours || colour == "" || text == "" {
		return text
	}
	return "\x1b[" + string(colour) + "m" + text + "\x1b[0m"
}
