package render

import (
	"cmp"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse"
)

// PrintMoment prints which state an answer is of.
func PrintMoment(w io.Writer, a *browse.Answer, users Users) {
	if r := a.Removal; r != nil && r.TID == 0 {
		plain.Fprintf(w, "%s is gone; this is the last state that the backups have\n", a.Name())
	} else if r != nil {
		plain.Fprintf(w, "%s was removed or moved at %s; this is its state before\n", a.Name(), users.Change(*r))
	}
	plain.Fprintf(w, "%s as of %s (transaction %s)\nfrom %s\n\n", a.Name(), ui.LocalTime(a.LastTime), a.LastTID,
		a.Data+a.Repository)
}

// Users prints the users of transactions, with the login in place of a UUID.
type Users struct{ logins browse.Logins }

// NewUsers returns the Users of an answer.
func NewUsers(logins browse.Logins) Users { return Users{logins} }

// Text returns a user.
func (u Users) Text(user string) string { return u.logins.Replace(user) }

// Change returns the time of a change, and its user if it has one.
func (u Users) Change(c browse.Change) string {
	if c.User == "" {
		return ui.LocalTime(c.Time)
	}
	return ui.LocalTime(c.Time) + " by " + u.Text(c.User)
}

// PrintCaveats prints what an answer has left out.
func PrintCaveats(w io.Writer, a *browse.Answer) {
	for _, text := range a.Warnings {
		plain.Fprintf(w, "note: %s\n", text)
	}
	if len(a.Problems) > 1 { // the error has one
		for _, text := range a.Problems {
			plain.Fprintf(w, "problem: %s\n", text)
		}
	}
}

// ReportAnswer prints a result, and returns the error of one that is incomplete.
func ReportAnswer(c *ui.Console, result any, a *browse.Answer, text func(w io.Writer, t *ui.Table)) error {
	return cmp.Or(c.Report(result, func(w io.Writer) {
		t := c.NewTable()
		PrintMoment(w, a, NewUsers(a.Logins))
		text(w, t)
		t.Flush()
		PrintCaveats(w, a)
	}), a.Err())
}

// SizeText returns "?" for a size that is not known.
func SizeText(size *int64) string {
	if size == nil {
		return "?"
	}
	return units.Bytes(*size)
}
