package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/timeout"
)

func statusCommand() *command {
	return &command{
		name:  "status",
		usage: "show role, position and condition of a node",
		text: `Shows the problems that zodbrepl check finds, each with its next step. Then
it shows the role, the last transaction, the condition, and the entries of
the repository that are not applied yet. For several databases it shows one
line each, and two for each copy; --storage shows the details of one. It
takes no lock, and writes nothing but a finding.

On a master it shows how much of Data.fs is in the repository, in each
target, and on the standbys that follow them. Without --data it shows the
status of a repository, on any host that can read it.

With --from it also reports whether another host is the master: give the
repository that the other host backs up into.

A terminal gets colours, unless the environment variable NO_COLOR is set.`,
		example:    "zodbrepl status --data /srv/zeo/Data.fs --from /srv/increments",
		usual:      "data repository from watch json storage",
		use:        site.Observes,
		is:         forEach,
		selectedBy: "data repository target",
		settings:   "data repository targets:target blobs" + placeSettings + limitSettings,
		options:    func() options { return &statusOptions{} },
		run:        statusAll,
	}
}

type statusOptions struct {
	nodeOptions
	watch    bool
	interval time.Duration
}

func (o *statusOptions) flags() []cli.Flag {
	return o.withPlace(append(o.nodeFlags(),
		boolFlag(&o.offline, "offline",
			"read only the files of this host, so that an unreachable repository causes no delay"),
		boolFlag(&o.watch, "watch", "refresh the status until Ctrl-C"),
		timeFlag(&o.interval, "interval", 2*time.Second, "with --watch: refresh every `TIME`"),
		o.jsonFlag())...)
}

func (o *statusOptions) validate() error {
	if err := o.mustNameNode(); err != nil {
		return err
	}
	switch {
	case o.offline && o.from != "":
		return fault.New(fault.Usage, "status: --offline reads no repository, --from reads %s", o.from).
			Remedy("give one of the two")
	case o.interval <= 0:
		return fault.New(fault.Usage, "status: --interval %s must be greater than 0", o.interval)
	}
	return nil
}

// statusAll prints one table for all databases, or in JSON a result for each.
func statusAll(ctx context.Context, r *request) error {
	shared := r.options.(*statusOptions)
	if shared.json {
		return each(runStatusJSON)(ctx, r)
	}
	var databases []observed
	var probes timeout.Probes
	err := collect(ctx, r, func(o *statusOptions, out *console) error {
		databases = append(databases, observed{&o.nodeOptions, &probes, out.logger()})
		return o.validate()
	})
	if err != nil {
		return err
	}
	return runStatus(ctx, shared, databases, r.stdout)
}

func runStatusJSON(ctx context.Context, o *statusOptions, out *console) error {
	if err := o.validate(); err != nil {
		return err
	}
	r, err := observed{nodeOptions: &o.nodeOptions, log: out.logger()}.read(ctx)
	if err := cmp.Or(err, r.err); err != nil {
		return err
	}
	return out.report(*r.status, nil)
}

// runStatus prints the status of the databases once, or with --watch until a signal comes.
func runStatus(ctx context.Context, o *statusOptions, databases []observed, stdout io.Writer) error {
	t := screenOf(stdout)
	if !o.watch {
		rows, err := statusOf(ctx, databases)
		if err != nil && len(databases) == 1 {
			return err
		}
		if _, failed := io.WriteString(stdout, t.text(rows)); err == nil || failed != nil {
			return failed
		}
		return &shownError{err}
	}
	defer t.occupy()()
	for {
		rows, err := statusOf(ctx, databases)
		if ctx.Err() != nil {
			return nil
		}
		if rows == nil {
			return err
		}
		head := row{label: time.Now().Format("15:04:05"), text: fmt.Sprintf("every %s; Ctrl-C exits", o.interval)}
		if t.replace(append([]row{head}, rows...)); clock.Sleep(ctx, o.interval) != nil {
			return nil
		}
	}
}

// statusOf reads the databases at the same time, so that one that hangs delays no other. The error is the first one of
// a database that cannot be read; without rows it is one of the options.
func statusOf(ctx context.Context, databases []observed) ([]row, error) {
	now, err := clock.Now()
	if err != nil {
		return nil, err
	}
	all, errs := make([]checked, len(databases)), make([]error, len(databases))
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
		unread = cmp.Or(unread, r.err)
	}
	var rows []row
	if !databases[0].offline {
		rows = findingRows(all)
	}
	for _, r := range all {
		switch {
		case r.status == nil:
		case len(all) == 1:
			rows = append(rows, nodeRows(*r.status, !databases[0].offline, now)...)
		default:
			rows = append(rows, lineRows(r.label, *r.status, now)...)
		}
	}
	return rows, unread
}
