package main

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func listCommand() *app.Command {
	return &app.Command{
		Name:  "list",
		Usage: "list the chains and increments of a repository",
		Text: `Lists every chain, the oldest first: a full backup and the deltas that
continue it. recover can restore the state after each of their transactions.
A chain that is stored as a patch shows the chain that it rests on.
Then it lists the names that backup --name has given, each with the chain
that has its recovery point. list reads no increment.

A terminal gets the main columns; a pipe gets all, with exact times.`,
		Example:  "zodbrepl list -r /var/backups/zodb",
		Codes:    []int{4},
		Usual:    "repository increments json storage",
		Is:       app.Portable,
		Settings: "repository" + app.PlaceSettings,
		Options:  func() app.Options { return &listOptions{} },
		Run:      app.Each(runList),
	}
}

type listOptions struct {
	app.Common
	increments bool
	chain      string
}

func (o *listOptions) Flags() []cli.Flag {
	return o.WithPlace(
		o.RepositoryFlag(),
		app.BoolFlag(&o.increments, "increments i", "print a line for every increment of each chain"),
		app.TextFlag(&o.chain, "chain", "",
			"list only the chain whose full backup has this `STAMP`, with its increments"),
		o.JSONFlag(),
	)
}

func runList(ctx context.Context, o *listOptions, out *ui.Console) error {
	source, err := o.Open(o.Repository, out.Logger())
	if err != nil {
		return err
	}
	defer source.Close()
	c, err := catalog.Read(ctx, source, catalog.Options{Skim: true})
	if err != nil {
		return err
	}
	if !o.IsRepositoryTyped && len(c.Stored) > 0 {
		newer := copysearch.CopyAhead(ctx, &o.Common, source, out.Logger())
		if newer != nil && newer.Epoch > c.Past.Head.Epoch {
			out.Logger().Warn("the repository ends at a failover or handover: another copy has the later backups",
				"repository", source, "target", newer, "next", fault.Run("list", "-r", newer.Argument()).Step())
		}
	}
	var increments ui.Spool
	defer increments.Close()
	var text bytes.Buffer
	table := tabwriter.NewWriter(&text, 0, 8, 2, ' ', 0)
	all, n := o.increments || o.chain != "", 0
	style := ui.TableStyle{IsTerminal: ui.IsTerminal(out.Stdout)}
	if !all {
		style.Row(table, "CHAIN", ui.Detail{Cell: "ENTRIES"}, "INCREMENTS", "RAW", "STORED", "BLOBS",
			ui.Detail{Cell: "LAST TID"}, "LAST TIME")
	}
	listing, err := c.Repo.List(ctx, func(chain *repository.ListedChain) {
		defer func() { chain.Increments = nil }()
		switch {
		case o.chain != "" && o.chain != string(chain.Chain):
			return
		case out.JSON:
			ui.SpoolList(&increments, ui.Piece{Chain: n, Key: "increments"}, chain.Increments, listingOf)
		case all:
			increments.Put(ui.Piece{Chain: n}, func(w io.Writer) error {
				return render.PrintIncrements(style, w, *chain)
			})
		default:
			render.PrintChain(style, table, *chain)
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
	if out.JSON {
		return cmp.Or(ui.PrintSpooled(out.Stdout, listing, &increments), listing.Later())
	}
	err = cmp.Or(render.PrintListing(style, out.ResultWriter(), listing, &text, &increments), listing.Later())
	switch {
	case err != nil:
	case len(listing.Problems) > 0:
		verify := o.Advisor().Complete(fault.Run("verify", "-r", source))
		ui.PrintNext(out.ResultWriter(), "", fault.Stepf("to see how to repair that: %s", verify).String())
	case len(listing.Chains) == 0:
		next := fault.Stepf("%s has no backups at all; if it should, check its path and its mount", source)
		if k := o.Advisor().Known(); k.IsStandby && !o.IsRepositoryTyped && k.From.Name != "" {
			next = fault.Stepf("this host is a standby; for the backups that it follows: %s",
				o.Advisor().Complete(fault.Run("list", "-r", k.From.String())))
		}
		ui.PrintNext(out.ResultWriter(), "", next.String())
	}
	return err
}

func listingOf(increments []repository.ListedIncrement) any {
	return repository.Listing{Chains: []repository.ListedChain{{Increments: increments}}}
}
