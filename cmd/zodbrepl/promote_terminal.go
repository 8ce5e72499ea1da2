package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"zodbrepl/internal/plain"
	"zodbrepl/restore/standby"
)

// isUnusual reports whether a new promotion has missed increments or its repository, or replaces another promotion.
func isUnusual(r standby.PromoteResult) bool {
	return !r.DryRun && !r.Already && !r.Handover &&
		(r.Unapplied > 0 || r.Undelivered != "" || r.Newest == nil && r.Replaced != "")
}

// printUnusualPromotion tells a person what such a promotion lacks, and then all steps in their order. rescue has
// those for abandoned transactions, or is "".
func printUnusualPromotion(w io.Writer, r standby.PromoteResult, startBackups, rescue string) {
	old := cmp.Or(r.Replaced, "the old master")
	plain.Fprintf(w, "%s promoted: this host is the master now, with the transactions up to %s\n", r.Data,
		tidClock(r.LastTID))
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
	printBlobs(w, r)
	steps := []string{"stop ZEO on " + old + ", if it still runs",
		"stop the ZEO clients, and remove their caches (*.zec)",
		"start ZEO here, unless --exec has done so, and then the clients", startBackups}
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
