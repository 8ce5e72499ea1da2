package main

import (
	"context"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/hook"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/problem"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

func watchCommand() *command {
	return &command{
		name:  "watch",
		usage: "keep a standby's Data.fs current (daemon)",
		text: `Verifies each increment completely, then appends it to the standby's Data.fs.
A new full backup is restored beside Data.fs and then replaces it. watch
holds ZODB's lock, so that no ZEO server opens Data.fs for writing. A
read-only FileStorage may open it.

When this node is promoted, a running watch exits with code 0. It refuses to
start, and a running one exits, if
 - this node was promoted before,
 - another process holds the lock,
 - this host has the master's address, or
 - Data.fs and the repository have different histories.
A gap or a damaged increment does not stop it: zodbrepl status shows the
condition. On SIGTERM, watch writes Data.fs.index and exits.

With --blobs, the blobs of an increment are durable in DIR before the
transactions that refer to them are in Data.fs. The first run also copies the
blobs of the transactions already applied. DIR keeps its layout; a new one
gets ZODB's bushy layout.

With --accept-handover, this node becomes the master when the master runs
zodbrepl handover: watch applies the last increment, records the role,
releases the lock, runs the --exec command, checks that a server has opened
Data.fs, and exits with code 0. Then start the backups on this host. In a
systemd service, the command must start the server as a service of its own
(systemctl start zeo): systemd stops all processes of watch's service.

With --http, watch serves the status page (/), /healthz, /role and /metrics.
/healthz returns 200 if the standby had everything in the repository at most
--max-lag ago; else it returns 503 and the reason. /role returns the role;
/role?is=standby returns 200 or 503. /metrics is for Prometheus. When watch
has exited, for instance after a promotion, the port is closed.

As a systemd service of Type=notify, watch notifies systemd when it follows
the repository, of its status, and, for the watchdog, of its progress.`,
		example: "zodbrepl watch --from /srv/increments --data /srv/zeo/Data.fs \\\n" +
			"   --refuse-if-address 10.0.0.5",
		codes:      []int{3, 4, 5, 6},
		usual:      "from data blobs once storage",
		use:        site.Follows | site.Decrypts,
		is:         serves | replays | notifies | pings | vouches,
		selectedBy: "blobs",
		unchanged:  noLoss,
		grace:      16, // it writes the index
		settings: "data from blobs no-blobs blob-grace master-address:refuse-if-address accept-handover exec " +
			"interval http zeo zeo-blobs max-lag" + placeSettings + httpSettings + zeoSettings,
		unused: []unused{
			{forZEO + " zeo-blobs", "requires --zeo", without("zeo")},
			{forHTTP, "requires --http", without("http")},
			{"exec", "requires --accept-handover", func(v *values) bool { return !v.isOn("accept-handover") }},
		},
		options: func() options { return &watchOptions{} },
		run:     eachWithResult(runWatch),
	}
}

type watchOptions struct {
	common
	httpOptions
	zeoOptions
	once, acceptHandover, noBlobs         bool
	interval, blobGrace, maxLag, maxQuiet time.Duration
	refuseIfAddress                       []string
	exec, zeoBlobs                        string
}

func (o *watchOptions) flags() []cli.Flag {
	return slices.Concat(o.withPlace(
		needed{textFlag(&o.from, "from", "",
			"the `REPOSITORY` to follow: a directory, or "+transport.RemoteForms()+" to pull from another host")},
		o.dataFlag("the standby's `DATA.FS`; it is created if it does not exist"),
		boolFlag(&o.once, "once", "apply everything that has arrived, then exit"),
		timeFlag(&o.interval, "interval", standby.DefaultInterval, "the `TIME` between two polls of the repository"),
		listFlag(&o.refuseIfAddress, "refuse-if-address", "refuse while this host has the master's `ADDRESS`, an IP "+
			"address or a name, which is resolved at each poll"),
		boolFlag(&o.acceptHandover, "accept-handover", "become the master when the master hands over to this standby"),
		textFlag(&o.exec, "exec", "", "with --accept-handover: the shell `COMMAND` that starts the ZEO server"),
		textFlag(&o.blobs, "blobs", "", "the standby's blob directory `DIR`, to which the blobs of each increment "+
			"are copied first; by default that of the previous run"),
		boolFlag(&o.noBlobs, "no-blobs", "do not copy blobs: another tool copies them"),
		timeFlag(&o.blobGrace, "blob-grace", standby.DefaultBlobGrace,
			"keep a blob for `TIME` after a pack on the master has removed it"),
		o.jsonFlag(), o.verboseFlag(),
	), o.httpFlags("",
		"serve the status page, /healthz, /role and /metrics at `HOST:PORT`; without HOST on the loopback interface "+
			"only",
	), []cli.Flag{
		timeFlag(&o.maxLag, "max-lag", monitor.DefaultMaxLag,
			"report unhealthy if the standby was last up to date more than `TIME` ago"),
		timeFlag(&o.maxQuiet, "max-quiet", 0, "report unhealthy if nothing was applied for longer than `TIME`, for "+
			"a database that is never idle that long; by default there is no limit"),
	}, o.zeoFlags(), []cli.Flag{
		textFlag(&o.zeoBlobs, "zeo-blobs", "", "send ZEO clients the blobs in `DIR`, which the hosts share or "+
			"another tool copies; by default the blobs that watch copies"),
	})
}

func (o *watchOptions) mode() mode { return mode{service: !o.once} }

func runWatch(ctx context.Context, o *watchOptions, out *console) (any, error) {
	place, err := o.open(o.from, out.logger())
	if err != nil {
		return nil, err
	}
	defer place.Close()
	w, err := o.replayOptions()
	if err != nil {
		return nil, err
	}
	health, err := o.health(ctx, out.logger())
	if err != nil {
		return nil, err
	}
	log := out.logger()
	if !o.once {
		log = out.serviceLogger()
	}
	w.Readers, err = interruptible(ctx, func() (standby.Readers, error) { return o.readers(health, log) })
	if err != nil {
		return nil, asService(ctx, err)
	}
	stop, err := o.serveHTTP(ctx, o.command, health.Handler(), log)
	if err != nil {
		return nil, asService(ctx, err)
	}
	defer stop()
	ended, hooks := notifySystemd(ctx, health, log), out.notifier.Hooks
	replays, lookedOut := replayed{health, hooks.Trail(ctx), o.afterReplay}, lookOut(ctx, out.notifier, health)
	w.Source, w.Log, w.Observer = place, log, replays
	if !o.once { // else its error is recorded like that of any command
		record := func(err error) { recordDamage(ctx, &o.common, log, err) }
		w.Observer = damageObserver{replays, o.advisor(), record, new(problem.Tracker)}
	}
	w.CompleteCommand = o.advisor().complete
	if o.beforeReplay != "" {
		w.BeforeReplay = func(ctx context.Context) error { return hooks.BeforeReplay(ctx, o.beforeReplay) }
	}
	turn := func(ctx context.Context) { o.auditBlobs(ctx, w.Data, log) }
	if !o.once {
		defer auditBeside(ctx, turn)()
	}
	res, err := standby.Watch(ctx, w)
	if o.once && err == nil {
		defer turn(ctx)
	}
	ended(err)
	replays.End()
	lookedOut()
	var result any
	if res.TookOver {
		result = res
		log.Info("the new master needs backups", "data", w.Data, "next", o.startBackups())
		_ = hooks.Follow(ctx, hook.Spec{Name: "after-promote", Operation: "promote", Command: o.afterPromote,
			Result: res.State, Err: err})
	}
	if err != nil || !o.once && !o.json {
		return result, err
	}
	if !res.TookOver {
		return res, out.quietly(res, func(w io.Writer) { printWatch(w, res) })
	}
	return res, out.report(res, func(w io.Writer) { // also under cron: somebody has to act
		printWatch(w, res)
		printNext(w, "", o.startBackups())
	})
}

// replayOptions checks the options of the replay itself.
func (o *watchOptions) replayOptions() (w standby.WatchOptions, err error) {
	if o.interval <= 0 {
		return w, fault.New(fault.Usage, "watch: --interval %s must be greater than 0", o.interval)
	}
	if o.blobs != "" && o.noBlobs {
		return w, fault.New(fault.Usage, "--blobs and --no-blobs exclude each other")
	}
	w = standby.WatchOptions{Once: o.once, Interval: o.interval, Hint: o.db.From.Local(),
		Blobs:           standby.BlobOptions{Directory: o.blobs, None: o.noBlobs, Grace: o.blobGrace},
		RefuseIfAddress: o.refuseIfAddress, AcceptHandover: o.acceptHandover, Exec: o.exec, Version: version}
	if !o.limitRate.given {
		w.Blobs.Store = w.Hint
	}
	w.Data, err = filepath.Abs(o.data)
	return w, err
}

func printWatch(w io.Writer, r standby.WatchResult) {
	at := r.State.Applied
	plain.Fprintf(w, "%s applied; at position %d, transaction %s (%s)\n", fault.Count(r.Increments, "increment"),
		at.Position, at.LastTID, timeText(at.LastTID.Time()))
	if r.TookOver {
		plain.Fprintf(w, "the master has handed over: this node is the master now, in epoch %d\n", r.State.Epoch())
	}
}
