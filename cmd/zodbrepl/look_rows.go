package main

import (
	"bytes"
	"cmp"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/period"
)

// rowPrinter prints the rows of a search as they are found, and their commands below them. JSON is one document,
// which end prints.
type rowPrinter struct {
	options  *objectOptions
	out      *ui.Console
	progress *ui.StepProgress
	hasBegun bool

	origin  browse.Origin // of the answer
	footer  lostwork.Footer
	scripts scriptCommands
}

func newRowPrinter(o *objectOptions, out *ui.Console) *rowPrinter {
	return &rowPrinter{options: o, out: out, progress: o.NewProgress(out)}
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
		p.origin = a.Origin
	}
	if !p.hasBegun && p.options.at != "" {
		p.footer.At = a.LastTID.String()
	}
	p.hasBegun = true
	rows(&text, users)

	p.progress.End()
	_, err := text.WriteTo(p.out.ResultWriter())
	return err
}

// addCommands ends a row, and keeps its commands for printCommands. restore may be empty.
func (p *rowPrinter) addCommands(row io.Writer, c fault.Command, line, restore string) {
	p.footer.Add(row, lostwork.RowCommand{Command: c, Line: line})
	p.scripts.restore = cmp.Or(p.scripts.restore, restore)
	if restore != "" && restore != p.scripts.restore {
		p.scripts.isRestoreForm = true
	}
}

// printCommands prints each kind of command of the printed rows once. The rows of a search that failed have them too.
func (p *rowPrinter) printCommands() {
	o, advisor := p.options, p.options.Advisor()
	p.footer.Print(p.out.ResultWriter(), func(form fault.Command) string {
		return o.suggestWithChains(advisor, form, p.origin)
	})

	if p.scripts.isRestoreForm {
		p.scripts.restore = o.restoreCommand(advisor, "PATH", "MOMENT", p.origin)
	}
	p.scripts.print(p.out)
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

// printChangedItem prints the row of an item of a period, with a line for each of its actions.
func printChangedItem(w io.Writer, it period.ChangedItem, users render.Users) {
	plain.Fprintf(w, "%s (%s)\n", graph.Typable(it.Path), typeAndTitle(it.Item))
	for _, a := range it.Actions {
		plain.Fprintf(w, "  %s\n", render.ActionText(a, it, users))
	}
}
