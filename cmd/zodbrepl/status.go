package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
)

func statusCommand() *app.Command {
	return &app.Command{
		Name:  "status",
		Usage: "show role, position and condition of a node",
		Text: `Shows the problems that zodbrepl check finds, each with its next step. Then
it shows the role, the last transaction, the condition, and the entries of
the repository that are not applied yet. For several databases it shows one
line each, and a few for each copy; --storage shows the details of one. As
root it covers all sites of the host. It takes no lock, and writes nothing
but findings and hints.

On a master it shows how much of Data.fs is in the repository, in each
target, and on the standbys that follow them. It shows how far back each copy
reaches, and notes one that could get older chains, is never pruned, or
keeps old versions of what prune removes. It shows the last rollback until
its backup expires. Without --data it shows the status of a repository, on
any host that can read it.

With --from it also reports whether another host is the master: give the
repository that the other host backs up into.

A terminal gets colours, unless the environment variable NO_COLOR is set.`,
		Example:    "zodbrepl status --data /srv/zeo/Data.fs --from /srv/increments",
		Usual:      "data repository from watch json storage",
		Use:        site.Observes,
		Is:         app.ForEach | app.SpansSites,
		SelectedBy: "data repository target",
		Settings:   nodeSettings,
		Options:    newStatusOptions,
		Run:        statusAll,
	}
}

type statusOptions struct {
	nodeOptions
	watch    bool
	interval time.Duration

	spansSites bool // no flag sets it
}

func newStatusOptions() app.Options {
	return &statusOptions{nodeOptions: nodeOptions{reading: nodecheck.Options{WithReach: true}}}
}

func (o *statusOptions) Flags() []cli.Flag {
	return o.WithPlace(append(o.nodeFlags(),
		app.BoolFlag(&o.reading.Offline, "offline",
			"read only the files of this host, so that an unreachable repository causes no delay"),
		app.BoolFlag(&o.watch, "watch", "refresh the status until Ctrl-C"),
		app.TimeFlag(&o.interval, "interval", 2*time.Second, "with --watch: refresh every `TIME`"),
		o.JSONFlag())...)
}

func (o *statusOptions) validate() error {
	if err := o.mustNameNode(); err != nil {
		return err
	}
	switch {
	case o.reading.Offline && o.From != "":
		return fault.New(fault.Usage, "status: --offline reads no repository, --from reads %s", o.From).
			Remedy("give one of the two")
	case o.interval <= 0:
		return fault.New(fault.Usage, "status: --interval %s must be greater than 0", o.interval)
	}
	return nil
}

// statusAll prints one table for all databases, or in JSON a result for each.
func statusAll(ctx context.Context, r *app.Request) error {
	shared := r.Options.(*statusOptions)
	if shared.JSON {
		return app.Each(runStatusJSON)(ctx, r)
	}
	var databases []observed
	var probes timeout.Probes
	err := app.Collect(ctx, r, func(o *statusOptions, out *ui.Console) error {
		o.reading.MayAskBuckets = true // not with --json, which programs poll
		databases = append(databases, observed{&o.nodeOptions, &probes, out.Logger()})
		return o.validate()
	})
	if err != nil {
		return err
	}
	shared.spansSites = r.SpansSites()
	return runStatus(ctx, shared, databases, r.Stdout)
}

func runStatusJSON(ctx context.Context, o *statusOptions, out *ui.Console) error {
	if err := o.validate(); err != nil {
		return err
	}
	r, err := observed{nodeOptions: &o.nodeOptions, log: out.Logger()}.read(ctx)
	if err := cmp.Or(err, r.Err); err != nil {
		return err
	}
	return out.Report(*r.Status, nil)
}

// runStatus prints the status of the databases once, or with --watch until a signal comes.
func runStatus(ctx context.Context, o *statusOptions, databases []observed, stdout io.Writer) error {
	t := ui.ScreenOf(stdout)
	if !o.watch {
		rows, err := statusOf(ctx, databases, o.spansSites)
		if err != nil && len(databases) == 1 {
			return err
		}
		if _, failed := io.WriteString(stdout, t.Text(rows)); err == nil || failed != nil {
			return failed
		}
		return app.AsShown(err)
	}
	defer t.Occupy()()
	for {
		rows, err := statusOf(ctx, databases, o.spansSites)
		if ctx.Err() != nil {
			return nil
		}
		if rows == nil {
			return err
		}
		for _, d := range databases {
			d.reading.MayAskBuckets = false
		}
		head := ui.Row{Label: time.Now().Format("15:04:05"), Text: fmt.Sprintf("every %s; Ctrl-C exits", o.interval)}
		if t.Replace(append([]ui.Row{head}, rows...)); clock.Sleep(ctx, o.interval) != nil {
			return nil
		}
	}
}

// statusOf reads the databases at the same time, so that one that hangs delays no other. The error is the first one of
// a database that cannot be read; without rows it is one of the options.
func statusOf(ctx context.Context, databases []observed, spansSites bool) ([]ui.Row, error) {
	now := clock.Now(ctx)
	all, errs := make([]nodecheck.Result, len(databases)), make([]error, len(databases))
	var reads sync.WaitGroup
	for i, d := range databases {
		reads.Go(func() { all[i], errs[i] = d.read(ctx) })
	}
	reads.Wait()
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	var unread error
	for _, r := range all {
		unread = cmp.Or(unread, r.Err)
	}
	var rows []ui.Row
	if spansSites {
		rows = render.OverviewRows(all, !databases[0].reading.Offline)
	}
	if !databases[0].reading.Offline {
		rows = append(rows, render.FindingRows(all)...)
	}
	for _, r := range all {
		switch {
		case r.Status == nil:
		case len(all) == 1:
			rows = append(rows, render.NodeRows(*r.Status, !databases[0].reading.Offline, now)...)
		default:
			rows = append(rows, render.LineRows(r.Label, *r.Status, now)...)
		}
	}
	return rows, unread
}
