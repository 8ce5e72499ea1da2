package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/cmd/zodbrepl/internal/verification"
	"zodbrepl/incremental/scrub"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse"
)

// incrementChecks has the output about the increments of a verification.
type incrementChecks struct {
	ui.Spool
	json, verbose bool
	count         int
}

// take is verify.Options.Each.
func (c *incrementChecks) take(chain int, increments []verify.IncrementResult) {
	if chain == 0 {
		c.count = 0
	}
	c.count += len(increments)
	if c.json {
		ui.SpoolList(&c.Spool, ui.Piece{Chain: chain, Key: "increment_checks"}, increments, verificationOf)
		return
	}
	c.Put(ui.Piece{Chain: chain}, func(w io.Writer) error {
		for _, inc := range increments {
			if inc.Problem != "" {
				plain.Fprintf(w, "BAD  %s\n     %s\n", inc.File, inc.Problem)
			} else if c.verbose {
				plain.Fprintf(w, "good %s\n", inc.File)
			}
		}
		return nil
	})
}

func verificationOf(increments []verify.IncrementResult) any {
	return verification.Result{Result: verify.Result{Chains: []verify.ChainResult{{Increments: increments}}}}
}

// print prints the result of the verification as text.
func (c *incrementChecks) print(w io.Writer, r verification.Result) error {
	for chain := range r.Chains {
		if err := c.WritePiece(w, ui.Piece{Chain: chain}); err != nil {
			return err
		}
	}
	for _, p := range r.Problems {
		if !r.Blocked[p] {
			plain.Fprintf(w, "BAD  %s\n", p)
		}
	}
	ui.PrintSome(w, "BAD ", r.Broken, int64(len(r.Broken)))
	if n := len(r.Blocked); n > 0 {
		plain.Fprintf(w, "unusable and not verified until that is repaired: %s\n", fault.Count(n, "later backup"))
	}
	for _, p := range r.Warnings {
		plain.Fprintf(w, "warning: %s\n", p)
	}
	for _, p := range r.Unpublished {
		plain.Fprintf(w, "not published: %s (a run died or is still writing; it is ignored)\n", p)
	}
	if stale := len(r.Stale); c.verbose && stale > 0 {
		plain.Fprintf(w, "stale: %s from %s on, not part of the history since a promotion: see "+
			"zodbrepl log\n", fault.Count(stale, "increment"), r.Stale[0])
	}
	printCopyChecks(w, r.Copies, c.verbose)
	if c.verbose && r.OK && !slices.ContainsFunc(r.Copies, verification.CopyCheck.IsAmiss) {
		how := ""
		if r.Quick {
			how = ", stored sizes and hashes only"
		}
		blobs := ""
		if r.Blobs > 0 {
			blobs = fmt.Sprintf(", %s (%s)", fault.Count(r.Blobs, "blob"), units.Bytes(r.BlobBytes))
		}
		if r.Partial {
			how = ", the rest is left to the next run"
		} else if !r.Quick && slices.ContainsFunc(r.Copies, verification.CopyCheck.IsPartial) {
			how = ", as far as the copies were read"
		}
		verdict := "all good"
		if r.HasOmissions {
			verdict = "undamaged, but incomplete (see the warnings)"
		}
		plain.Fprintf(w, "%s: %s, %s%s%s\n", verdict, fault.Count(len(r.Chains), "chain"),
			fault.Count(c.count, "increment"), blobs, how)
	}
	return nil
}

// printCopyChecks prints all lines or none: cron mails them.
func printCopyChecks(w io.Writer, checks []verification.CopyCheck, verbose bool) {
	if !verbose && !slices.ContainsFunc(checks, verification.CopyCheck.IsAmiss) {
		return
	}
	for _, c := range checks {
		plain.Fprintf(w, "%-10s  %-10s  %s\n", c.Kind, c.Result, strings.TrimSuffix(c.Copy+": "+c.Note, ": "))
	}
}

// printComparison prints the damage, and if verbose what was compared. r may be nil.
func printComparison(w io.Writer, r *scrub.Report, verbose bool) {
	if r == nil || !verbose && !r.IsDamaged() {
		return
	}
	state, rest := "good", ""
	if r.IsDamaged() {
		state = "BAD"
	}
	if r.Uncompared > 0 {
		rest = ", " + units.Bytes(r.Uncompared) + " not compared"
	}
	plain.Fprintf(w, "%s: %s; %s compared with chain %s%s\n", r.Data, state, units.Bytes(r.Compared), r.Chain, rest)
	ui.PrintSome(w, "BAD ", r.Ranges, int64(r.Count))
}

func printPlaces(w io.Writer, places []browse.Place) {
	var lines []string
	for _, p := range places {
		lines = append(lines, fmt.Sprintf("oid %s is %s", p.OID, p))
	}
	ui.PrintSome(w, "affected:", lines, int64(len(lines)))
}
