package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

func shipCommand() *app.Command {
	return &app.Command{
		Name:  "ship",
		Usage: "send the increments of a repository to targets",
		Text: `Sends each entry of the log that a target does not have, the oldest first.
The data of an increment is sent before its entry, so that a target never
shows an incomplete increment. A partly sent file is resumed. All targets are
served at the same time: a slow or dead target does not delay the others. The
output shows the status of each standby that follows a target. If a target
is known to be damaged, ship sends what is new, and exits with code 4.

A new target gets the newest chain. From then on, it gets each chain that
its policy retains, also after an outage. --all sends the earlier history
too. With a configuration it takes them from any copy; to read an encrypted
one, give recovery.key with --key. A chain that a prune has removed from a
target comes back only with --all --deleted.

A target that is missing increments which this repository does not have
continues with a full backup. If there is none that it can take, ship exits
with code 6, and the next backup makes one.

If another host was promoted, the log of the target shows it. Then ship
copies the promotion into this repository, which refuses backups from then
on.

Any host can ship any repository: a standby can ship the one that it follows
to a third host, and a target can be shipped to a new directory to replace a
lost repository.

An sftp:// target needs an ordinary OpenSSH server. ship reads ~/.ssh/config.
Keys come from the agent and from files; passwords are not supported. The key
of the host must be in known_hosts. If the connection breaks, ship retries
for a while; the next run resumes.

An s3:// target takes its credentials as the AWS CLI does: from the
environment, ~/.aws or a role. With --key, every target is encrypted.`,
		Example: "zodbrepl ship -r /var/backups/zodb \\\n" +
			"   --target sftp://zodbship@bms2/increments --target /mnt/vault/zodb",
		Codes: []int{3, 4, 5, 6, 75},
		Usual: "repository target all limit-rate storage",
		Use:   site.Ships,
		Is: app.NeedsTarget | app.ForEach | app.SpansSites | app.Hooked | app.Notifies | app.Pings |
			app.Overlaps,
		Unchanged: "the repository and every increment already on a target are unchanged",
		Settings:  "repository targets:target patches prune-targets" + app.PlaceSettings,
		Unused: []app.Unused{{Options: "all anew prune-targets",
			Why:  "cannot be used with --begin, which sends no backup",
			When: func(v *app.Values) bool { return v.IsOn("begin") }},
			{Options: "deleted", Why: "needs --all", When: func(v *app.Values) bool { return !v.IsOn("all") }}},
		Options: func() app.Options { return &shipOptions{} },
		Run:     app.EachWithResult(runShip),
	}
}

type shipOptions struct {
	app.Common
	targets        []string
	all, anew      bool
	deleted        bool
	begin, patches bool
}

func (o *shipOptions) Flags() []cli.Flag {
	return o.WithPlace(
		o.DirFlag(),
		app.ListFlag(&o.targets, "target",
			"send to `TARGET`: a directory (a path or file:///path) or "+transport.RemoteForms()),
		app.BoolFlag(&o.all, "all", "also send the older chains that a target is missing and retains"),
		app.BoolFlag(&o.deleted, "deleted",
			"with --all: also send the retained chains that a prune has removed from a target"),
		app.BoolFlag(&o.anew, "anew",
			"if a target holds another history, start it again: its contents are moved to quarantine; "+
				"fill an emptied target without a warning from check"),
		app.BoolFlag(&o.begin, "begin", "send no backup, but mark an unused prefix of a bucket as an empty target: "+
			"once, before the first recover --if-missing of a new site"),
		patchesFlag(&o.patches), app.PruneTargetsFlag(&o.PruneTargets),
		o.JSONFlag(), o.VerboseFlag(),
	)
}

func patchesFlag(on *bool) cli.Flag {
	return app.BoolFlag(on, "patches", "send a pack as a patch to each target whose URL has no patches=no; repozo "+
		"cannot read such a target")
}

// With --begin nothing is shipped, so no ping may report that.
func (o *shipOptions) Mode() app.Mode { return app.Mode{Plan: o.begin, Uncounted: o.begin} }

func runShip(ctx context.Context, o *shipOptions, out *ui.Console) (any, error) {
	if len(o.targets) == 0 {
		return nil, fault.New(fault.Usage, "ship: --target is required")
	}
	if o.all {
		for i, target := range o.DB.Targets {
			o.DB.Targets[i] = o.DB.AsConfigured(target)
		}
	}
	master, err := roundOptions(&o.Common, out)
	if err != nil {
		return nil, err
	}
	if o.begin {
		return beginTargets(ctx, o.DB.Targets, master.Connect, out)
	}
	master.Patches = o.patches

	results, err := round.RunShip(ctx, master, round.ShipOptions{All: o.all, GivenUpToo: o.deleted, Anew: o.anew},
		func(results []transport.TargetResult) error {
			return out.Quietly(results, func(w io.Writer) { printShip(w, results) })
		})
	if results == nil {
		return nil, err
	}
	return results, err
}

// beginTargets writes a probe to each target. The first write creates the marker by which a reader tells an empty
// prefix from a mistyped one.
func beginTargets(ctx context.Context, targets []site.Address, to transport.Options, out *ui.Console) (any, error) {
	var results []transport.TargetResult
	to.MayBegin = true
	for _, where := range targets {
		place, err := transport.Open(where.String(), to)
		if err != nil {
			return nil, err
		}
		defer place.Close()
		if where.Dir != "" {
			err = durable.MustBeMounted(where.Dir)
		}
		if err == nil {
			err = encrypted.RefuseStray(ctx, place, where.String())
		}
		if err == nil {
			_, _, err = backend.Probe(ctx, place)
		}
		if err != nil {
			return nil, app.Keeping(err, "no backup was sent")
		}
		results = append(results, transport.TargetResult{Target: where.String()})
	}
	return results, out.Report(results, func(w io.Writer) {
		for _, r := range results {
			plain.Fprintf(w, "%s: ready for backups\n", r.Target)
		}
	})
}

// roundConsole is the round.Console of a command.
type roundConsole struct{ *ui.Console }

// ShipProgress implements round.Console.
func (c roundConsole) ShipProgress(targets []string) (func(transport.ShipProgress), *slog.Logger, func()) {
	bars := c.NewBars()
	log := c.LogTo(bars.LogWriter(c.Console), slog.LevelWarn)
	if bars == nil {
		return nil, log, func() {}
	}

	each := make(map[string]*ui.Bar)
	for _, t := range targets {
		if each[t] == nil {
			each[t] = bars.Begin(t)
		}
	}
	report := func(p transport.ShipProgress) {
		each[p.Target].Set(p.RunDone, p.RunTotal, func() string {
			return fmt.Sprintf("%s %s of %s, files left: %d", p.File, units.Bytes(p.Done), units.Bytes(p.Total),
				p.Files)
		})
	}
	return report, log, func() { bars.End(slices.Collect(maps.Values(each))...) }
}

func printShip(w io.Writer, results []transport.TargetResult) {
	for _, r := range results {
		switch {
		case r.Error != "":
			plain.Fprintf(w, "%s: failed after %s\n", r.Target, fault.Count(len(r.Increments), "increment"))
		case len(r.Increments) == 0:
			plain.Fprintf(w, "%s: up to date\n", r.Target)
		default:
			plain.Fprintf(w, "%s: %s, %s sent\n", r.Target, fault.Count(len(r.Increments), "increment"),
				units.Bytes(r.Sent))
		}
		if len(r.Unsent) > 0 {
			plain.Fprintf(w, "  older chains not sent: %s\n", strings.Join(r.Unsent, ", "))
		}
		if len(r.GivenUp) > 0 {
			plain.Fprintf(w, "  pruned there, and sent only with --deleted: %s\n", strings.Join(r.GivenUp, ", "))
		}
		for _, a := range r.Standbys {
			plain.Fprintf(w, "  %s on %s: %s, has applied %s (%s)%s\n", a.Role, a.Host, a.Condition, a.LastTID,
				ui.TimeText(a.LastTID.Time()), lagText(r.Lags, a))
		}
	}
}

// lagText returns the lag of a standby when the run began, as a text.
func lagText(lags []transport.Lag, a repository.StandbyStatus) string {
	for _, l := range lags {
		if l.Host == a.Host && l.Data == a.Data {
			return fmt.Sprintf("; %s behind, the oldest made at %s", fault.Count(l.Increments, "increment"),
				ui.TimeText(l.Since))
		}
	}
	return ""
}
