package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
)

func listCommand() *command {
	return &command{
		name:  "list",
		usage: "list the chains and increments of a repository",
		text: `Lists every chain, the oldest first: a full backup and the deltas that
continue it. recover can restore the state after each of their transactions.
A chain that is stored as a patch shows the chain that it rests on.
Then it lists the names that backup --name has given, each with the chain
that has its recovery point. list reads no increment.

A terminal gets the main columns; a pipe gets all, with exact times.`,
		example:  "zodbrepl list -r /var/backups/zodb",
		codes:    []int{4},
		usual:    "repository increments json storage",
		is:       portable,
		settings: "repository" + placeSettings,
		options:  func() options { return &listOptions{} },
		run:      each(runList),
	}
}

type listOptions struct {
	common
	increments bool
	chain      string
}

func (o *listOptions) flags() []cli.Flag {
	return o.withPlace(
		o.repositoryFlag(),
		boolFlag(&o.increments, "increments i", "print a line for every increment of each chain"),
		textFlag(&o.chain, "chain", "", "list only the chain whose full backup has this `STAMP`, with its increments"),
		o.jsonFlag(),
	)
}

func runList(ctx context.Context, o *listOptions, out *console) error {
	source, err := o.open(o.repository, out.logger())
	if err != nil {
		return err
	}
	defer source.Close()
	c, err := catalog.Read(ctx, source, catalog.Options{Skim: true})
	if err != nil {
		return err
	}
	if !o.isRepositoryTyped && len(c.Stored) > 0 {
		newer := o.searchBeside(source, out.logger()).ahead(ctx)
		if newer != nil && newer.Epoch > c.Past.Head.Epoch {
			out.logger().Warn("the repository ends at a failover or handover: another copy has the later backups",
				"repository", source, "target", newer, "next", fault.Run("list", "-r", newer.argument()).Step())
		}
	}
	var increments spool
	defer increments.close()
	var text bytes.Buffer
	table := tabwriter.NewWriter(&text, 0, 8, 2, ' ', 0)
	all, n := o.increments || o.chain != "", 0
	style := tableStyle{isTerminal(out.stdout)}
	if !all {
		style.row(table, "CHAIN", detail{"ENTRIES"}, "INCREMENTS", "RAW", "STORED", "BLOBS", detail{"LAST TID"},
			"LAST TIME")
	}
	listing, err := c.Repo.List(ctx, func(chain *repository.ListedChain) {
		defer func() { chain.Increments = nil }()
		switch {
		case o.chain != "" && o.chain != string(chain.Chain):
			return
		case out.json:
			spoolList(&increments, piece{n, "increments"}, chain.Increments, listingOf)
		case all:
			increments.put(piece{chain: n}, func(w io.Writer) error { return style.printIncrements(w, *chain) })
		default:
			style.printChain(table, *chain)
		}
		n++
	})
	if err = cmp.Or(err, table.Flush()); err != nil {
		return err
	}
	for _, p := range c.LeftOut {
		listing.Problems = append(listing.Problems, p.Error())
	}
	if stamp := o.chain; stamp != "" {
		other := func(l repository.ListedChain) bool { return string(l.Chain) != stamp }
		if listing.Chains = slices.DeleteFunc(listing.Chains, other); len(listing.Chains) == 0 {
			return cmp.Or(listing.Later(), error(fault.New(fault.Gap, "%s has no chain %s", source, stamp).
				Remedy("%s", fault.Run("list", "-r", source))))
		}
		listing.Names = slices.DeleteFunc(listing.Names, func(n repository.ListedName) bool {
			return string(n.Chain) != stamp
		})
	}
	if out.json {
		return cmp.Or(printSpooled(out.stdout, listing, &increments), listing.Later())
	}
	err = cmp.Or(style.printListing(out.resultWriter(), listing, &text, &increments), listing.Later())
	switch {
	case err != nil || !isTerminal(out.stdout):
	case len(listing.Problems) > 0:
		verify := o.advisor().complete(fault.Run("verify", "-r", source))
		printNext(out.resultWriter(), "", fault.Stepf("to see how to repair that: %s", verify).String())
	case len(listing.Chains) == 0:
		next := fault.Stepf("%s has no backups at all; if it should, check its path and its mount", source)
		if k := o.advisor().known(); k.IsStandby && !o.isRepositoryTyped && k.From.Name != "" {
			next = fault.Stepf("this host is a standby; for the backups that it follows: %s",
				o.advisor().complete(fault.Run("list", "-r", k.From.String())))
		}
		printNext(out.resultWriter(), "", next.String())
	}
	return err
}

func listingOf(increments []repository.ListedIncrement) any {
	return repository.Listing{Chains: []repository.ListedChain{{Increments: increments}}}
}

func (s tableStyle) printListing(w io.Writer, l repository.Listing, table *bytes.Buffer, increments *spool) error {
	if l.Lineage != "" {
		plain.Fprintf(w, "lineage %s\n", l.Lineage)
	}
	if len(l.Chains) == 0 {
		fmt.Fprintln(w, "no increment")
	} else {
		table.WriteTo(w)
	}
	for n := range l.Chains {
		if err := increments.writeTo(w, piece{chain: n}); err != nil {
			return err
		}
	}
	if len(l.Names) > 0 {
		s.printNames(w, l.Names)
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

func (s tableStyle) printNames(w io.Writer, names []repository.ListedName) {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t)
	s.row(t, "NAME", "TID", "TIME", detail{"NAMED AT"}, "CHAIN")
	for _, n := range names {
		s.row(t, n.Name, n.TID, s.time(n.Time), detail{s.time(n.Named)},
			cmp.Or(string(n.Chain), absenceTexts[n.Absence], "unknown"))
	}
	t.Flush()
}

func (s tableStyle) printChain(table io.Writer, c repository.ListedChain) {
	first, last := c.Increments[0], c.Increments[len(c.Increments)-1]
	entries, tid, at := "-", "-", "made by repozo"
	if last.Entry != (history.Ref{}) {
		entries = fmt.Sprintf("%s to %s", first.Entry.Name, last.Entry.Name)
		tid, at = last.LastTID.String(), s.tidTime(last.LastTID)
	}
	stored, blobs := int64(0), int64(0)
	for _, i := range c.Increments {
		stored += i.StoredSize
		blobs += i.BlobBytes
	}
	base := baseText(c)
	if !s.isTerminal {
		at, base = at+base, ""
	}
	s.row(table, c.Chain, detail{entries}, len(c.Increments), units.Bytes(last.End), units.Bytes(stored),
		units.Bytes(blobs), detail{tid}, at)
	if base != "" {
		s.row(table, "", "", "", "", "", base)
	}
}

// baseText ends the line of a chain that is stored as a patch.
func baseText(c repository.ListedChain) string {
	if base := c.Increments[0].Base; base != "" {
		return "  patch on " + string(base)
	}
	return ""
}

func (s tableStyle) printIncrements(w io.Writer, c repository.ListedChain) error {
	plain.Fprintf(w, "chain %s%s\n", c.Chain, baseText(c))
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	counted := "TRANSACTIONS"
	if s.isTerminal {
		counted = "COMMITS"
	}
	s.row(t, "  FILE", detail{"ENTRY"}, detail{"END"}, detail{"RAW"}, "STORED", counted, "LAST TID", "LAST TIME")
	for _, i := range c.Increments {
		var entry, count, tid, at any = "-", "-", "-", "made by repozo"
		if i.Entry != (history.Ref{}) {
			entry, count, tid, at = i.Entry.Name, i.Transactions, i.LastTID, s.time(i.LastTID.Time())
		}
		s.row(t, "  "+i.File, detail{entry}, detail{i.End}, detail{units.Bytes(i.End - i.Start)},
			units.Bytes(i.StoredSize), count, tid, at)
	}
	return t.Flush()
}
