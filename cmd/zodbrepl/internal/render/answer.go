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

// Users prints the users of transactions. A terminal gets the login in place of a UUID. A script gets the user as it
// is stored, and the logins in notes.
type Users struct {
	logins     browse.Logins
	isTerminal bool
}

// NewUsers returns the Users of an answer.
func NewUsers(logins browse.Logins, isTerminal bool) Users { return Users{logins, isTerminal} }

// Text returns a user.
func (u Users) Text(user string) string {
	if u.isTerminal {
		return u.logins.Replace(user)
	}
	return user
}

// Change returns the time of a change, and its user if it has one.
func (u Users) Change(c browse.Change) string {
	if c.User == "" {
		return ui.LocalTime(c.Time)
	}
	return ui.LocalTime(c.Time) + " by " + u.Text(c.User)
}

// PrintNotes prints the logins that Text does not show.
func (u Users) PrintNotes(w io.Writer) {
	for _, l := range u.logins {
		if !u.isTerminal {
			plain.Fprintf(w, "note: the user %s has the login %s\n", l.User, l.Login)
		}
	}
}

// PrintCaveats prints what an answer has left out.
func PrintCaveats(w io.Writer, a *browse.Answer, users Users) {
	users.PrintNotes(w)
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
		users := NewUsers(a.Logins, t.IsTerminal)
		PrintMoment(w, a, users)
		text(w, t)
		t.Flush()
		PrintCaveats(w, a, users)
	}), a.Err())
}

// SizeText returns "?" for a size that is not known.
func SizeText(size *int64) string {
	if size == nil {
		return "?"
	}
	return units.Bytes(*size)
}
