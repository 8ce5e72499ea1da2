package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/promotion"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/standby"
)

// noLoss is true after any failure of a command that may change the role of a host.
const noLoss = "no transaction of Data.fs was lost"

func promoteCommand() *app.Command {
	return &app.Command{
		Name:  "promote",
		Usage: "make a standby the master",
		Text: `Closes the epoch of the old master in the repository, so that the old master
can add nothing there. Applies every transaction that has arrived there or in
another configured copy, writes Data.fs.index, begins the next epoch, records
the role, releases the lock and runs the --exec command. A running watch
exits by itself, and from then on watch refuses to run on this node. A second
run changes nothing, but runs the --exec command again.

If the followed repository is missing, empty or unreachable until
--drain-limit, promote refuses, or asks at a terminal. With --outage-limit it
continues without that repository. The next backup or ship from this node
then notifies the old master. The same holds for another copy with later
transactions that only recovery.key decrypts: give that key with --key.

A damaged increment, a missing blob or another copy that cannot be read does
not prevent the promotion. The output lists what is missing or unknown, and
check reports the transactions that were left in a copy. If blobs are
missing, promote then exits with code 6. If watch had no blob directory,
promote refuses without --blobs or --no-blobs. --skip-missing-blobs accepts
both.

A repository that denies access does prevent the promotion. So does a file of
a later format: upgrade zodbrepl, or give --ignore-later-formats.

The service (zodbrepl run) then starts the backups on this host. Without it,
start them yourself: until then, new commits have no copy.

The promotion appends 100 empty transactions, or ZEO's
invalidation-queue-size. They make each ZEO client drop its cache, which may
hold commits that are lost.`,
		Example:    "zodbrepl promote --data /srv/zeo/Data.fs --exec 'systemctl start zeo'",
		Codes:      []int{3, 4, 5, 6, 75},
		Usual:      "data exec from most-advanced storage",
		Use:        site.Follows | site.Promotes | site.Decrypts,
		Is:         app.Hooked | app.Notifies | app.ChangesRole,
		SelectedBy: "blobs",
		Unchanged:  noLoss,
		Settings:   "data from blobs no-blobs exec drain-limit invalidation-queue-size" + app.PlaceSettings,
		Options:    func() app.Options { return &promoteOptions{} },
		Run:        app.EachWithResult(runPromote),
	}
}

type promoteOptions struct {
	app.Common
	noDrain, mostAdvanced bool
	ignoreLater           bool
	noBlobs, skipMissing  bool
	drainLimit, wait      time.Duration
	outageLimit           time.Duration
	exec                  string
}

func (o *promoteOptions) Flags() []cli.Flag {
	return o.WithPlace(
		o.DataFlag("the standby's `DATA.FS`"),
		app.TextFlag(&o.From, "from", "",
			"first apply everything in this `REPOSITORY`; by default the one that watch followed"),
		app.TextFlag(&o.Blobs, "blobs", "", "the blob directory `DIR` of this host, if no watch has filled one"),
		app.BoolFlag(&o.noBlobs, "no-blobs", "if no watch has filled a blob directory: another tool copies the blobs"),
		app.BoolFlag(&o.skipMissing, "skip-missing-blobs", "promote, and exit with code 0, also if blobs are missing"),
		app.BoolFlag(&o.noDrain, "no-drain",
			"promote the standby as it is: apply nothing, and keep the transactions that a ZEO server has committed "+
				"to it by mistake"),
		app.BoolFlag(&o.mostAdvanced, "most-advanced", "refuse if another standby has more transactions"),
		app.BoolFlag(&o.ignoreLater, "ignore-later-formats",
			"promote without the entries and journals that a newer zodbrepl has written in a later format"),
		app.TimeFlag(&o.drainLimit, "drain-limit", standby.DefaultDrainLimit,
			"read the repository for at most `TIME`; then refuse, or with --outage-limit promote without the rest"),
		app.TimeFlag(&o.outageLimit, "outage-limit", 0,
			"wait at most `TIME` for a repository that cannot be read, then promote without it"),
		app.TextFlag(&o.Repository, "repository r", "",
			"on a master whose successor was lost during a handover: the `DIR` of its own repository"),
		app.TextFlag(&o.exec, "exec", "", "the shell `COMMAND` that starts the ZEO server, run at the end"),
		app.TimeFlag(&o.wait, "wait", standby.DefaultWait, "wait at most `TIME` for a running watch to exit"),
		app.QueueSizeFlag(&o.QueueSize), o.DryRunFlag(), o.JSONFlag(), o.VerboseFlag(),
	)
}

func runPromote(ctx context.Context, o *promoteOptions, out *ui.Console) (any, error) {
	if o.Blobs != "" && o.noBlobs {
		return nil, fault.New(fault.Usage, "--blobs and --no-blobs exclude each other")
	}
	log := out.Logger()
	to, err := o.Connect(log)
	if err != nil {
		return nil, err
	}
	p := promotion.Options{DB: o.DB, Connect: to, Promote: standby.PromoteOptions{Exec: o.exec, Wait: o.wait,
		DrainLimit: o.drainLimit, NoDrain: o.noDrain, OutageLimit: o.outageLimit, MustRead: !o.Given["outage-limit"],
		MostAdvanced: o.mostAdvanced, IgnoreLaterFormats: o.ignoreLater, QueueSize: o.QueueSize, DryRun: o.DryRun,
		Blobs: o.Blobs, NoBlobs: o.noBlobs, SkipMissingBlobs: o.skipMissing, Version: version, Log: log}}
	if !o.DryRun && !out.JSON && ui.IsTerminal(os.Stdin) && ui.IsTerminal(out.Stdout) {
		p.Confirm = func(ctx context.Context, refusal error) bool { return confirmPromotion(ctx, out, refusal) }
	}

	res, err := promotion.Run(ctx, p)
	if res.Epoch == 0 {
		return nil, err
	}
	known := "this host is promoted with a known fault"
	if o.DryRun {
		known = "this host has a known fault"
	}
	var rescue string
	var hasAbandoned bool
	isUnusual := !out.JSON && render.IsUnusualPromotion(res)
	for _, f := range finding.Open(ctx, site.Absolute(o.Data), nil).All() {
		hasAbandoned = hasAbandoned || f.Kind == finding.AbandonedTransactions
		isInReport := f.Kind == finding.AbandonedTransactions && isUnusual && res.Unapplied > 0
		next := fault.NextStep(f.Err()).Map(o.Advisor().Complete).String()
		if isInReport {
			rescue = next
		}
		// Without a terminal nobody may read the report, and the warning becomes a notification.
		if !f.Kind.IsWarning() && !(isInReport && ui.IsTerminal(out.Stderr)) {
			log.Warn(known, "err", f.Err(), "next", next)
		}
	}
	return res, cmp.Or(err, out.Report(res, func(w io.Writer) {
		if res.DryRun {
			printPromotionPlan(w, res)
			return
		}
		if isUnusual {
			render.PrintUnusualPromotion(w, res, startBackups(&o.Common), rescue)
			return
		}
		printPromotion(w, res, hasAbandoned)
		if next := startBackups(&o.Common); next != "" {
			ui.PrintNext(w, "", next)
		} else {
			fmt.Fprintln(w, "backups: the service of this host starts them")
		}
	}), res.BlobFault)
}

// confirmPromotion asks whether to do without the copies that a refusal lists.
func confirmPromotion(ctx context.Context, out *ui.Console, refusal error) bool {
	w := out.ResultWriter()
	plain.Fprintf(w, "%v\n", refusal)
	answer, err := ui.ReadLine(ctx, bufio.NewReader(os.Stdin), w,
		"Promote without them? No other host may be the master, and this cannot be undone. [y/N]", "")
	return err == nil && slices.Contains([]string{"y", "yes"}, strings.ToLower(answer))
}

func printPromotionPlan(w io.Writer, r standby.PromoteResult) {
	if r.Already {
		plain.Fprintf(w, "%s was promoted before: master of lineage %s in epoch %d\n", r.Data, r.Lineage, r.Epoch)
		return
	}
	plain.Fprintf(w, "%s would become the master in epoch %d, after transaction %s (%s); %s to apply\n", r.Data,
		r.Epoch, r.LastTID, ui.TimeText(r.LastTime), fault.Count(r.Applied, "increment"))
	if r.Blobs == nil {
		render.PrintBlobCheck(w, r)
	}
	if len(r.Missing) > 0 {
		printMissing(w, r)
	}
	render.PrintUnknownCopies(w, r)
	if r.Undelivered != "" {
		plain.Fprintf(w, "cannot determine whether transactions would be missing: %s\n", r.Undelivered)
	}
}

// printPromotion prints a usual promotion. hasAbandoned: a finding reports transactions that were left in a copy.
func printPromotion(w io.Writer, r standby.PromoteResult, hasAbandoned bool) {
	how := "promoted"
	if r.Already {
		how = "was promoted before"
	}
	plain.Fprintf(w, "%s %s: master of lineage %s in epoch %d\n", r.Data, how, r.Lineage, r.Epoch)
	plain.Fprintf(w, "last transaction: %s (%s), position %d; %s applied just now\n", r.LastTID,
		ui.TimeText(r.LastTime), r.Position, fault.Count(r.Applied, "increment"))
	switch {
	case r.Newest != nil:
		plain.Fprintf(w, "the old master, %s: its last known backup is %s, made %s, %s before the promotion\n",
			r.Replaced, r.Newest.Increment, ui.TimeText(r.Newest.Created), units.Seconds(r.Newest.Age))
	case r.Replaced != "":
		plain.Fprintf(w, "the old master, %s: no backup is known since it was promoted\n", r.Replaced)
	}
	render.PrintBlobCheck(w, r)
	if r.Handover {
		return
	}
	switch {
	case len(r.Missing) > 0:
		printMissing(w, r)
	case r.Undelivered == "" && len(r.Unknown) == 0 && !hasAbandoned:
		fmt.Fprintln(w, "no shipped transaction is known to be missing; later commits on the old master, if any, "+
			"are missing")
	}
	render.PrintUnknownCopies(w, r)
	if r.Undelivered != "" {
		plain.Fprintf(w, "no repository has the promotion yet: %s\n  cannot determine whether transactions are "+
			"missing; make sure that no other host is the master; the next backup or ship from here delivers the "+
			"promotion\n", r.Undelivered)
	}
	fmt.Fprintln(w, "clients: point them at this host, and restart them; they drop their caches by themselves")
	render.PrintFormerClients(w, r)
}

// shownTIDs is the number of tids of an increment that are printed. The JSON and the state have all of them.
const shownTIDs = 20

func printMissing(w io.Writer, r standby.PromoteResult) {
	if r.Unapplied > 0 {
		plain.Fprintf(w, "known to be missing: %s, not applied", fault.Count(r.Unapplied, "increment"))
	} else {
		fmt.Fprint(w, "cannot determine whether increments are missing")
	}
	if r.Lag > 0 {
		plain.Fprintf(w, "; the last transaction here is %s older than the last known transaction",
			units.Seconds(r.Lag))
	}
	fmt.Fprintln(w)
	for _, m := range r.Missing {
		if m.Increment == "" {
			plain.Fprintf(w, "  because: %s\n", m.Why)
			continue
		}
		plain.Fprintf(w, "  %s up to %s, %s: %s\n", m.Increment, m.LastTID, fault.Count(m.Transactions, "transaction"),
			m.Why)
		for i, tid := range m.TIDs {
			if i == shownTIDs {
				plain.Fprintf(w, "    and %d more: zodbrepl status --json\n", len(m.TIDs)-i)
				break
			}
			plain.Fprintf(w, "    %s (%s)\n", tid, ui.TimeText(tid.Time()))
		}
	}
}
