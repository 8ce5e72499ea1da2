package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore"
)

// shownMoments is how many transactions recover shows to choose from, and shownText how much of a text of theirs.
const (
	shownMoments = 10
	shownText    = 60
)

// isAsking reports whether recover asks for the moment: a person is there to answer, and has not named it.
func (o *recoverOptions) isAsking(out *ui.Console) bool {
	for _, option := range []string{"at", "json", "dry-run", "stdout"} {
		if o.Given[option] {
			return false
		}
	}
	return o.output != "" && ui.IsTerminal(os.Stdin) && ui.IsTerminal(out.Stdout)
}

// askMoment shows what can be recovered and returns the moment that a person chooses. An answer that is not understood
// is asked for again.
func (o *recoverOptions) askMoment(ctx context.Context, out *ui.Console) (at moment.Value, err error) {
	w, m := out.ResultWriter(), restore.Moments{}
	latest := moment.Value{Latest: true}
	err = copysearch.WithValue(ctx, &o.Common, latest, out, func(source backend.Place, _ catalog.Moment) (err error) {
		m, err = restore.FindMoments(ctx, source, shownMoments)
		return err
	})
	if err != nil {
		return at, err
	}
	printMoments(w, m)
	in := bufio.NewReader(os.Stdin)
	for {
		answer, err := ui.ReadLine(ctx, in, w, "Recover up to and including which transaction? Type a number, a "+
			"value as for --at, or Enter for the newest:",
			"--at latest recovers the newest transaction without asking")
		if err != nil {
			return at, err
		}
		at, err = app.ParseAt(ctx, chosen(m, answer), out)
		if err == nil || errors.Is(err, ui.ErrNoAnswer) || ctx.Err() != nil {
			return at, err
		}
		fmt.Fprintln(w, fault.Explain(err))
	}
}

func printMoments(w io.Writer, m restore.Moments) {
	plain.Fprintf(w, "%s", fault.Count(m.Chains, "chain"))
	if m.Last != 0 {
		plain.Fprintf(w, ", with recovery points from %s to %s", ui.TIDTimeText(m.First), ui.TIDTimeText(m.Last))
	}
	fmt.Fprintln(w)
	if m.Hidden != nil {
		plain.Fprintf(w, "later transactions may be missing from this list: %s\n", m.Hidden)
	}
	for i, t := range m.Newest {
		text := fmt.Sprintf("%s  %s", shortened(t.User), shortened(t.Description))
		if t.Unread > 0 {
			text = fmt.Sprintf("the last of %s in one increment", fault.Count(t.Unread, "transaction"))
		}
		plain.Fprintf(w, "%4d  %s  %s\n", i+1, ui.TIDTimeText(t.TID), text)
	}
}

// shortened quotes the beginning of a text.
func shortened(s string) string {
	if r := []rune(s); len(r) > shownText {
		s = string(r[:shownText]) + "..."
	}
	return strconv.Quote(s)
}

// chosen returns an answer as a value of --at.
func chosen(m restore.Moments, answer string) string {
	number, before := strings.CutPrefix(answer, "before:")
	if i, err := strconv.Atoi(number); err == nil && i >= 1 && i <= len(m.Newest) {
		return moment.Value{TID: m.Newest[i-1].TID, Before: before}.String()
	}
	return cmp.Or(answer, "latest")
}
