package main

import (
	"bytes"
	"cmp"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
)

// rowPrinter prints the rows of a search as they are found. JSON is one document, which end prints.
type rowPrinter struct {
	out      *ui.Console
	progress *ui.StepProgress
	hasBegun bool
}

func newRowPrinter(out *ui.Console, progress *ui.StepProgress) *rowPrinter {
	return &rowPrinter{out: out, progress: progress}
}

// print prints some rows, and before the first ones the moment of the answer.
func (p *rowPrinter) print(a *browse.Answer, rows func(io.Writer, render.Users)) error {
	if p.out.JSON {
		return nil
	}

	var text bytes.Buffer
	users := render.NewUsers(a.Logins)
	if !p.hasBegun {
		render.PrintMoment(&text, a, users)
	}
	p.hasBegun = true
	rows(&text, users)

	p.progress.End()
	_, err := text.WriteTo(p.out.ResultWriter())
	return err
}

// end prints the summary and the notes, or the result as JSON. It returns the error of an incomplete answer.
func (p *rowPrinter) end(result any, a *browse.Answer, summary string) error {
	if p.out.JSON {
		return cmp.Or(ui.PrintDocument(p.out.Stdout, result), a.Err())
	}

	err := p.print(a, func(w io.Writer, users render.Users) {
		plain.Fprintf(w, "%s\n", summary)
		render.PrintCaveats(w, a)
	})
	return cmp.Or(err, a.Err())
}
