package main

import (
	"cmp"
	"io"

	"zodbrepl/internal/look"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
)

// printMoment prints which state an answer is of.
func printMoment(w io.Writer, a *look.Answer) {
	if r := a.Removal; r != nil && r.TID == 0 {
		plain.Fprintf(w, "%s is gone; this is the last state that the backups have\n", a.Name())
	} else if r != nil {
		plain.Fprintf(w, "%s was removed or moved at %s; this is its state before\n", a.Name(), changeText(*r))
	}
	plain.Fprintf(w, "%s as of %s (transaction %s)\nfrom %s\n\n", a.Name(), localTime(a.LastTime), a.LastTID,
		a.Data+a.Repository)
}

func changeText(c look.Change) string {
	if c.User == "" {
		return localTime(c.Time)
	}
	return localTime(c.Time) + " by " + c.User
}

// printCaveats prints what an answer has left out.
func printCaveats(w io.Writer, a *look.Answer) {
	for _, text := range a.Warnings {
		plain.Fprintf(w, "note: %s\n", text)
	}
	if len(a.Problems) > 1 { // the error has one
		for _, text := range a.Problems {
			plain.Fprintf(w, "problem: %s\n", text)
		}
	}
}

// answer prints a result, and returns the error of one that is incomplete.
func (c *console) answer(result any, a *look.Answer, text func(w io.Writer, t *table)) error {
	return cmp.Or(c.report(result, func(w io.Writer) {
		t := c.newTable()
		printMoment(w, a)
		text(w, t)
		t.flush()
		printCaveats(w, a)
	}), a.Err())
}

func sizeText(size *int64) string {
	if size == nil {
		return "?"
	}
	return units.Bytes(*size)
}
