package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/fscheck"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/diff"
)

// tailCount is the default of -n with --tail, that of fstail.
const tailCount = 10

func inspectCommand() *app.Command {
	return &app.Command{
		Name:      "inspect",
		Usage:     "list the transactions of a Data.fs",
		Arguments: []string{"[FILE]"},
		Text: `Prints a line for each committed transaction: position, tid, time, status,
length, user, description. Position and length are in bytes; their sum is the
position of the next transaction. With --records, a line for each data record
follows: position, oid, size, and a note if it belongs to a blob, points back
to an older record (after an undo) or deletes the object. The last line
reports any bytes after the last commit. A terminal gets shorter lines,
without the position, and with the time in seconds.

With --oid or --description, it lists the transactions that changed an
object, or anything under a path. It reads the headers and skips the data.

It takes no lock and changes nothing: a server may be writing. The list ends
at damage; --tail lists the transactions after the damage.

FILE is a Data.fs, or a file that rejoin has saved (DATA.FS.diverged-TID).
Without FILE, it reads the Data.fs of the configured database (--storage).`,
		Example: "zodbrepl inspect --tail -n 20 -f /srv/zeo/Data.fs\n" +
			"zodbrepl inspect --from 2024-03-01T10:00 --to 11:00 --records \\\n   -f /srv/zeo/Data.fs\n" +
			"zodbrepl inspect --tail --description /Plone/news -f /srv/zeo/Data.fs",
		Codes:   []int{4},
		Usual:   "tail count from to records",
		Is:      app.Portable | app.SpansMoments,
		Options: func() app.Options { return &inspectOptions{} },
		Run:     app.Each(runInspect),
	}
}

type inspectOptions struct {
	app.Common
	tail, records             bool
	count                     uint64
	since, until, description string
	oids                      []string
}

func (o *inspectOptions) Flags() []cli.Flag {
	return []cli.Flag{
		app.TextFlag(&o.Data, "data f", "", "read `DATA.FS`; the same as FILE"),
		app.BoolFlag(&o.tail, "tail", "list from the end, the newest first"),
		&cli.Uint64Flag{Destination: &o.count, Name: "count", Aliases: []string{"n"},
			Usage: "list at most `N` transactions; 0 means all", DefaultText: "all; 10 with --tail"},
		app.TextFlag(&o.since, "from", "",
			"only transactions from the `MOMENT` on, including it: a tid, or a time as for recover --at"),
		app.TextFlag(&o.until, "to", "",
			"only transactions up to the `MOMENT`, including it; a shortened date means its end"),
		app.ListFlag(&o.oids, "oid", "only transactions that changed the object `OID`, as ZODB prints it (0x2a)"),
		app.TextFlag(&o.description, "description", "",
			"only transactions whose description contains `TEXT`: Zope writes a path there"),
		app.BoolFlag(&o.records, "records", "also list the data records of each transaction"),
		app.BoolFlag(&o.JSON, "json",
			"print a JSON object on each line: the transactions, then one of type \"end\" if the end was reached"),
		o.StorageFlag(), o.ConfigFlag(), o.TimeZoneFlag(),
	}
}

func (o *inspectOptions) Complete(line app.CommandLine) error { return o.CompleteArguments(line) }

func (o *inspectOptions) Advisor() app.Advisor { return o.AdvisorFor(cmp.Or(o.Arguments...)) }

func runInspect(ctx context.Context, o *inspectOptions, out *ui.Console) error {
	in := render.Inspection{JSON: o.JSON, Records: o.records, Description: o.description,
		Out: bufio.NewWriter(out.ResultWriter()), Limit: int64(o.count), IsTerminal: ui.IsTerminal(out.Stdout)}
	if o.tail && !o.Given["count"] {
		in.Limit = tailCount
	}
	var err error
	if in.From, in.To, err = o.bounds(ctx); err != nil {
		return err
	}
	for _, s := range o.oids {
		oid, err := filestorage.ParseOID(s)
		if err != nil {
			return fault.New(fault.Usage, "inspect: --oid").Because(err)
		}
		in.OIDs = append(in.OIDs, oid)
	}
	f, kept, closer, err := diff.OpenData(o.Arguments[0])
	if err != nil {
		return fscheck.Explain(o.Arguments[0], err)
	}
	defer closer.Close()
	in.File, in.Kept = f, kept
	if o.tail {
		err = in.Backwards(ctx)
	} else {
		err = in.Forwards(ctx)
	}
	if err == nil && in.Shown == 0 && !o.JSON {
		fmt.Fprintln(out.Stderr, "no transaction matches") // each line of the result is a transaction
	}
	return fscheck.Explain(o.Arguments[0], errors.Join(err, in.Out.Flush()))
}

// bounds returns the first and the last tid that --from and --to select.
func (o *inspectOptions) bounds(ctx context.Context) (from, to filestorage.TID, err error) {
	now := app.HostNow(ctx)
	if to = ^to; o.since != "" {
		var v moment.Value
		v, err = moment.ParseStart(o.since, now)
		from, _ = v.Span()
		if err == nil && v.Before {
			err = fault.New(fault.Usage, "inspect: --from does not take before:").
				Remedy("for the transactions before it, give --to %s", fault.Quote(o.since))
		}
	}
	if err != nil || o.until == "" {
		return from, to, err
	}
	v, err := app.ParseEnd("--to", o.until, from, now)
	_, to = v.Span()
	return from, to, err
}
