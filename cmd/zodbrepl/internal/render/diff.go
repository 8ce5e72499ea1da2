package render

import (
	"io"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/worddiff"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/restore/browse/statediff"
)

// PrintDiffs prints revisions with their differences. It escapes all foreign text, so out may be a terminal itself.
// Only a revision begins in the first column, and only a difference in the third.
func PrintDiffs(out io.Writer, revisions []itemhistory.Revision, users Users) error {
	p := diffPrinter{screen: ui.ScreenOf(out)}
	for _, r := range revisions {
		p.revision(r, users)
	}
	_, err := io.WriteString(out, p.String())
	return err
}

type diffPrinter struct {
	strings.Builder
	screen ui.Screen
}

func (p *diffPrinter) revision(r itemhistory.Revision, users Users) {
	title := users.Change(r.Change) + " (transaction " + r.TID.String() + ")"
	if r.Kind == browse.Created {
		title += ": created"
	} else if r.ReviewState != "" {
		title += ": " + transitionText(r.ReviewState)
	}
	p.WriteString(p.screen.Paint(ui.Bold, plain.Line(title)) + "\n")

	switch {
	case r.Diff.Note != "":
		plain.Fprintf(p, "  not compared: %s\n", r.Diff.Note)
	case r.IsAfterGap:
		plain.Fprintf(p, "  some of these changes may be from earlier revisions that no backup has\n")
	}
	if r.At != r.TID {
		plain.Fprintf(p, "  to read this revision, give --at %s\n", r.At)
	}
	if r.Diff.Note == "" && len(r.Diff.Differences) == 0 {
		plain.Fprintf(p, "  the item was stored again; no compared value differs\n")
	}

	for _, d := range r.Diff.Differences {
		if r.ReviewState == "" || !content.IsPermission(d.Attribute) { // they follow from the review state
			p.difference(d)
		}
	}
	if r.Diff.Omitted > 0 {
		plain.Fprintf(p, "  %s left out: a revision gets at most %d KiB\n",
			fault.Count(r.Diff.Omitted, "further changed attribute"), statediff.MaxSize>>10)
	}
	p.WriteString("\n")
}

// lineWidth is the size up to which an old and a new value share a line, in bytes.
const lineWidth = 120

func (p *diffPrinter) difference(d statediff.Difference) {
	plain.Fprintf(p, "  %s:", d.Name())
	old := p.screen.Paint(ui.Red, plain.Line(d.Old))
	current := p.screen.Paint(ui.Green, plain.Line(d.New))

	hasValue := d.Old != "" || d.New != ""
	switch {
	case d.Segments != nil:
		p.WriteString("\n    " + p.words(d.Segments))
	case d.Kind == statediff.Changed && hasValue && len(d.Name()+d.Old+d.New) <= lineWidth:
		p.WriteString(" " + old + " -> " + current)
	case d.Kind == statediff.Changed && hasValue:
		p.WriteString("\n    old: " + old + "\n    new: " + current)
	case hasValue:
		p.WriteString(" " + d.Kind + " " + old + current)
	case d.Kind == statediff.Rewritten:
		p.WriteString(" stored again with the same value")
	case d.Kind == statediff.Unknown:
		p.WriteString(" not compared")
	case d.Kind != statediff.Omitted:
		p.WriteString(" " + d.Kind)
	}

	if d.Note != "" && (hasValue || d.Segments != nil) {
		plain.Fprintf(p, "\n    (%s)", d.Note)
	} else if d.Note != "" {
		plain.Fprintf(p, " (%s)", d.Note)
	}
	p.WriteString("\n")
	for _, command := range d.Commands {
		plain.Fprintf(p, "    %s\n", command)
	}
}

// omission stands for text that is left out.
const omission = "[...]"

// escapeMarks keeps a text from imitating the marks, by escaping their brackets as plain escapes other characters.
func escapeMarks(text string) string {
	for _, mark := range [][2]string{
		{"[-", `\x5b-`}, {"-]", `-\x5d`}, {"{+", `\x7b+`}, {"+}", `+\x7d`}, {omission, `\x5b...]`},
	} {
		text = strings.ReplaceAll(text, mark[0], mark[1])
	}
	return text
}

// words returns segments with the marks of git's word diff. Each line of the text begins with a bar.
func (p *diffPrinter) words(segments []worddiff.Segment) string {
	const bar = "| "
	var text strings.Builder
	text.WriteString(bar)

	for _, s := range segments {
		shown := escapeMarks(plain.Lines(s.Text))
		if s.Kind != worddiff.Same && strings.TrimSpace(s.Text) == "" {
			shown = strings.ReplaceAll(shown, "\n", `\n`)
		}
		if s.Omitted > 0 {
			shown += omission
		}

		var colour ui.Colour
		switch s.Kind {
		case worddiff.Removed:
			colour = ui.Red
			shown = "[-" + shown + "-]"
		case worddiff.Added:
			colour = ui.Green
			shown = "{+" + shown + "+}"
		}
		text.WriteString(p.screen.Paint(colour, strings.ReplaceAll(shown, "\n", "\n    "+bar)))
	}
	return text.String()
}
