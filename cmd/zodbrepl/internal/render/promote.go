package render

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/standby"
)

// IsUnusualPromotion reports whether a new promotion has missed increments or its repository, or replaces another
// promotion.
func IsUnusualPromotion(r standby.PromoteResult) bool {
	return !r.DryRun && !r.Already && !r.Handover &&
		(r.Unapplied > 0 || r.Undelivered != "" || r.Newest == nil && r.Replaced != "")
}

// PrintUnusualPromotion prints what such a promotion is missing, and then all steps in their order. rescue has
// those for abandoned transactions, or is "".
func PrintUnusualPromotion(w io.Writer, r standby.PromoteResult, startBackups, rescue string) {
	old := cmp.Or(r.Replaced, "the old master")
	plain.Fprintf(w, "%s promoted: this host is the master now, in epoch %d, with the transactions up to %s\n",
		r.Data, r.Epoch, ui.LocalTIDTime(r.LastTID))
	if r.Newest == nil && r.Replaced != "" {
		plain.Fprintf(w, "warning: %s had been promoted before, and this host replaces it; anything committed on "+
			"%[1]s is missing here\n", old)
	}
	if r.Undelivered != "" {
		plain.Fprintf(w, "no repository has the promotion yet: %s does not know that it was replaced, and later "+
			"transactions may be missing here\n  because: %s\n", old, r.Undelivered)
	}
	var lost int64
	for _, m := range r.Missing {
		lost += m.Transactions
	}
	if len(r.Missing) > 0 {
		plain.Fprintf(w, "MISSING: later transactions of %s (%d known)\n  because: %s\n", old, lost, r.Missing[0].Why)
	}
	PrintUnknownCopies(w, r)
	PrintBlobCheck(w, r)
	PrintFormerClients(w, r)
	steps := []string{"stop ZEO on " + old + ", if it still runs",
		"stop the ZEO clients, and point them at this host",
		"start ZEO here, unless --exec has done so, and then the clients"}
	if startBackups != "" {
		steps = append(steps, startBackups)
	}
	if rescue != "" {
		steps = append(steps, strings.Split("about the missing transactions: "+rescue, "\n")...)
	} else {
		steps = append(steps, "on "+old+", run zodbrepl rejoin, which saves what only that host has")
	}
	fmt.Fprintln(w, "next:")
	for i, step := range steps {
		plain.Fprintf(w, "  %d. %s\n", i+1, step)
	}
}

// PrintUnknownCopies prints the other copies that a promotion could not read, if any.
func PrintUnknownCopies(w io.Writer, r standby.PromoteResult) {
	for _, c := range r.Unknown {
		plain.Fprintf(w, "UNKNOWN: whether %s has later transactions; if so, check reports them once it can read "+
			"that copy\n  because: %s\n", c.Copy, c.Problem)
	}
}

// PrintFormerClients prints the ZEO clients that were connected to the standby, if any.
func PrintFormerClients(w io.Writer, r standby.PromoteResult) {
	if c := r.Clients; c != nil && len(c.Connected) > 0 {
		plain.Fprintf(w, "  connected to this standby until %s:\n", ui.TimeText(c.Updated))
		for _, line := range ClientLines(*c) {
			plain.Fprintf(w, "    %s\n", line)
		}
	}
}

// PrintBlobCheck prints whether a promoted node has the blobs that its transactions refer to.
func PrintBlobCheck(w io.Writer, r standby.PromoteResult) {
	c := r.BlobCheck
	switch {
	case c == nil:
		fmt.Fprintln(w, "blobs: watch has copied none; check that the blob directory of this host has them")
		return
	case c.Lacking > 0:
		plain.Fprintf(w, "blobs: %s is MISSING %d that the transactions refer to, and has %d; one missing blob "+
			"is %s\n", r.Blobs.Directory, c.Lacking, c.Found, c.First)
	case c.Problem == "":
		plain.Fprintf(w,
			"blobs: %s has all %d that the transactions refer to (names and sizes checked)\n", r.Blobs.Directory,
			c.Found)
	default:
		plain.Fprintf(w, "blobs: %s has the %d that were checked\n", r.Blobs.Directory, c.Found)
	}
	if c.Problem != "" {
		plain.Fprintf(w, "  not all blobs were checked: %s\n", c.Problem)
	}
	ui.PrintNext(w, "  ", c.Next)
}
