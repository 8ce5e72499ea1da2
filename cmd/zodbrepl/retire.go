package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/retirement"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/copies/retire"
	"zodbrepl/internal/text/plain"
)

func retireCommand() *app.Command {
	return &app.Command{
		Name:      "retire",
		Usage:     "take a standby or a target out of service",
		Arguments: []string{"NAME"},
		Text: `Ends the holds and alarms of a standby or a target, also of one that is
gone, and says what to remove from the configuration. It deletes a bucket's
stored access key, and no backup. Run it on the master. A standby whose watch
still runs, or a target that gets another shipment, is back in service.

NAME is the host name or node id of a standby, or the path or URL of a
target. An unknown name gets the list of the known ones.

If only that copy has recovery points that a policy retains, or if that is
unknown, retire shows them and the ship --all that saves them, and exits
with code 3. --discard gives them up. --dry-run shows the same, and exits
with code 0.

With --discard, NAME may also be the kind of a finding about Data.fs or the
repository that you accept, such as abandoned-transactions.`,
		Example: "zodbrepl retire bms2 -r /var/backups/zodb\n" +
			"zodbrepl retire /mnt/old -r /var/backups/zodb --dry-run",
		Codes:      []int{3, 75},
		Usual:      "dry-run discard repository json storage",
		Use:        site.Observes,
		Is:         app.ForEach,
		SelectedBy: "data repository target",
		Unchanged:  "no backup was removed",
		Settings:   "data repository targets:target" + app.PlaceSettings,
		Options:    func() app.Options { return &retireOptions{} },
		Run:        retireAll,
	}
}

type retireOptions struct {
	app.Common
	targets []string
	discard bool
}

func (o *retireOptions) Flags() []cli.Flag {
	return o.WithPlace(
		o.DataFlag("this node's `DATA.FS`").StringFlag,
		app.TextFlag(&o.Repository, "repository r", "",
			"the `REPOSITORY` that the master backs up into, or that the standby follows"),
		app.ListFlag(&o.targets, "target",
			"a `TARGET` of the repository, besides those that this host has shipped to"),
		app.BoolFlag(&o.discard, "discard",
			"give up the recovery points that only this copy has, or may have; its files stay"),
		o.DryRunFlag(), o.JSONFlag(),
	)
}

// retireAll retires a copy from each database that has it. The name is unknown only if no database has it.
func retireAll(ctx context.Context, r *app.Request) error {
	var all []retirement.Database
	surveyed := map[*retireOptions]retirement.Database{}
	for _, j := range r.Jobs {
		if j.Unresolved != nil || j.Invalid != nil { // the job reports that
			continue
		}
		o := j.Options.(*retireOptions)
		d, err := o.survey(ctx, r.Console().Logger())
		if err != nil {
			return err
		}
		defer d.Close()
		all = append(all, d)
		surveyed[o] = d
	}
	if len(all) == len(r.Jobs) && !slices.ContainsFunc(all, retirement.Database.KnowsName) {
		return retirement.UnknownName(r.Arguments[0], all)
	}

	return app.Each(func(ctx context.Context, o *retireOptions, out *ui.Console) error {
		return runRetire(ctx, o, surveyed[o], out)
	})(ctx, r)
}

func (o *retireOptions) survey(ctx context.Context, log *slog.Logger) (d retirement.Database, err error) {
	if _, err := o.Connect(log); err != nil { // else each copy would count as unreadable
		return d, err
	}
	if err := app.CheckTargets(o.DB.Targets); err != nil {
		return d, err
	}

	data := o.Advisor().Known().Data
	if o.DB.Repository.Name == "" {
		o.DB.Repository, err = o.DB.Current()
		if err != nil {
			return d, err
		}
	}
	return retirement.Survey(ctx, retirement.Options{DB: o.DB, Data: data, Name: o.Arguments[0], Storage: o.Storage,
		ConfigPath: o.AnyFile().Path, Discard: o.discard, DryRun: o.DryRun,
		Open: o.BriefOpener(ctx, nil, log)})
}

func runRetire(ctx context.Context, o *retireOptions, d retirement.Database, out *ui.Console) error {
	if !d.KnowsName() {
		for _, c := range d.Unreadable() {
			out.Logger().Warn("cannot read which standbys follow a copy, so none of them is retired",
				"repository", c.Name(), "err", c.Err)
		}
		return nil
	}
	res, err := d.Retire(ctx)
	if err != nil {
		return err
	}

	res.Remedy = res.Next.Map(o.Advisor().Complete).String()
	err = out.Report(res.Result, func(w io.Writer) { printRetire(w, res.Result, res.Refusal != nil) })
	if err != nil || o.DryRun {
		return err
	}
	return res.Refusal
}

func printRetire(w io.Writer, r retire.Result, isRefused bool) {
	for _, problem := range r.Problems {
		plain.Fprintf(w, "note: %s\n", problem)
	}
	switch {
	case r.Finding != "":
	case len(r.Sole) > 0:
		printSole(w, r)
	case r.IsUnknown:
		plain.Fprintf(w, "it is unknown which recovery points only %s has\n", r.Copy)
	default:
		plain.Fprintf(w, "%s has no recovery point that the other copies are missing\n", r.Copy)
	}

	switch {
	case r.IsRetired:
		plain.Fprintf(w, "retired %s; no backup was removed\n", r.Copy)
	case !r.DryRun:
		return // the refusal has the next step
	case isRefused:
		plain.Fprintf(w, "%s would not be retired without --discard; nothing was changed\n", r.Copy)
	default:
		plain.Fprintf(w, "%s would be retired; nothing was changed\n", r.Copy)
	}
	ui.PrintNext(w, "", r.Remedy)
}

func printSole(w io.Writer, r retire.Result) {
	more := ""
	if r.IsUnknown {
		more = ", and perhaps others"
	}
	plain.Fprintf(w, "only %s has these recovery points%s:\n", r.Copy, more)

	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "CHAIN\tFROM\tTO\tSHIP --ALL SAVES IT")
	for _, c := range r.Sole {
		last, isRetained := "unknown", "no"
		if !c.Last.IsZero() {
			last = ui.TimeText(c.Last)
		}
		if c.IsRetained {
			isRetained = "yes"
		}
		plain.Fprintf(t, "%s\t%s\t%s\t%s\n", c.Chain, ui.TimeText(c.First), last, isRetained)
	}
	t.Flush()
}
