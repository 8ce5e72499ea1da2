package render

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
)

// PrintListing prints the result of list. table has the text of PrintChain, increments the text of PrintIncrements.
func PrintListing(s ui.TableStyle, w io.Writer, l repository.Listing, table *bytes.Buffer,
	increments *ui.Spool) error {
	if l.Lineage != "" {
		plain.Fprintf(w, "lineage %s\n", l.Lineage)
	}
	if len(l.Chains) == 0 {
		fmt.Fprintln(w, "no increment")
	} else {
		table.WriteTo(w)
	}
	for n := range l.Chains {
		if err := increments.WritePiece(w, ui.Piece{Chain: n}); err != nil {
			return err
		}
	}
	if len(l.Names) > 0 {
		printNames(s, w, l.Names)
	}
	for _, p := range l.Problems {
		plain.Fprintf(w, "problem: %s\n", p)
	}
	return nil
}

var absenceTexts = map[repository.Absence]string{
	repository.NotStored:    "not in this repository",
	repository.GivenUp:      "given up in a failover",
	repository.OtherLineage: "of another history",
}

func printNames(s ui.TableStyle, w io.Writer, names []repository.ListedName) {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t)
	s.Row(t, "NAME", "TID", "TIME", ui.Detail{Cell: "NAMED AT"}, "CHAIN")
	for _, n := range names {
		s.Row(t, n.Name, n.TID, s.Time(n.Time), ui.Detail{Cell: s.Time(n.Named)},
			cmp.Or(string(n.Chain), absenceTexts[n.Absence], "unknown"))
	}
	t.Flush()
}

// PrintChain writes the row of a chain for a tabwriter.
func PrintChain(s ui.TableStyle, table io.Writer, c repository.ListedChain) {
	first, last := c.Increments[0], c.Increments[len(c.Increments)-1]
	entries, tid, at := "-", "-", "made by repozo"
	if last.Entry != (history.Ref{}) {
		entries = fmt.Sprintf("%s to %s", first.Entry.Name, last.Entry.Name)
		tid, at = last.LastTID.String(), s.TIDTime(last.LastTID)
	}
	stored, blobs := int64(0), int64(0)
	for _, i := range c.Increments {
		stored += i.StoredSize
		blobs += i.BlobBytes
	}
	base := baseText(c)
	if !s.IsTerminal {
		at, base = at+base, ""
	}
	s.Row(table, c.Chain, ui.Detail{Cell: entries}, len(c.Increments), units.Bytes(last.End), units.Bytes(stored),
		units.Bytes(blobs), ui.Detail{Cell: tid}, at)
	if base != "" {
		s.Row(table, "", "", "", "", "", base)
	}
}

// baseText ends the line of a chain that is stored as a patch.
func baseText(c repository.ListedChain) string {
	if base := c.Increments[0].Base; base != "" {
		return "  patch on " + string(base)
	}
	return ""
}

// PrintIncrements prints the table of the increments of a chain.
func PrintIncrements(s ui.TableStyle, w io.Writer, c repository.ListedChain) error {
	plain.Fprintf(w, "chain %s%s\n", c.Chain, baseText(c))
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	s.Row(t, "  FILE", ui.Detail{Cell: "ENTRY"}, ui.Detail{Cell: "END"}, ui.Detail{Cell: "RAW"}, "STORED", "COMMITS",
		"LAST TID", "LAST TIME")
	for _, i := range c.Increments {
		var entry, count, tid, at any = "-", "-", "-", "made by repozo"
		if i.Entry != (history.Ref{}) {
			entry, count, tid, at = i.Entry.Name, i.Transactions, i.LastTID, s.Time(i.LastTID.Time())
		}
		s.Row(t, "  "+i.File, ui.Detail{Cell: entry}, ui.Detail{Cell: i.End},
			ui.Detail{Cell: units.Bytes(i.End - i.Start)}, units.Bytes(i.StoredSize), count, tid, at)
	}
	return t.Flush()
}
