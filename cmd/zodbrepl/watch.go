package main

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/daemon"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

func watchCommand() *app.Command {
	return &app.Command{
		Name:  "watch",
		Usage: "keep a standby's Data.fs current (daemon)",
		Text: `Verifies each increment completely, then appends it to the standby's Data.fs.
A new full backup is restored beside Data.fs and then replaces it. watch
holds ZODB's lock, so that no ZEO server opens Data.fs for writing. A
read-only FileStorage may open it.

After a rollback that the master has recorded (recover --in-place, backup
--replaced), watch saves the undone transactions and their blobs in
DATA.FS.diverged-TID, as rejoin does, and follows. If it cannot save them, it
exits with code 5.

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
gets ZODB's bushy layout. If the repository has blobs, and watch has neither
a DIR nor --no-blobs, it applies the transactions, check reports the missing
blobs, and --once exits with code 6.

With --accept-handover, this node becomes the master when the master runs
zodbrepl handover: watch applies the last increment, records the role,
releases the lock, runs the --exec command, checks that a server has opened
Data.fs, and exits with code 0. Then start the backups on this host, unless
zodbrepl run does. In a systemd service, the command must start the server as
a service of its own (systemctl start zeo): systemd stops all processes of
watch's service.

With --http, watch serves the status page (/), /healthz, /role and /metrics.
/healthz returns 200 if the standby had everything in the repository at most
--max-lag ago; else it returns 503 and the reason. /role returns the role;
/role?is=standby returns 200 or 503. /metrics is for Prometheus. When watch
has exited, for instance after a promotion, the port is closed.

As a systemd service of Type=notify, watch notifies systemd when it follows
the repository, of its status, and, for the watchdog, of its progress.`,
		Example: "zodbrepl watch --from /srv/increments --data /srv/zeo/Data.fs \\\n" +
			"   --refuse-if-address 10.0.0.5",
		Codes:      []int{3, 4, 5, 6},
		Usual:      "from data blobs once storage",
		Use:        site.Follows | site.Decrypts,
		Is:         app.Serves | app.Replays | app.Notifies | app.Pings | app.Vouches,
		SelectedBy: "blobs",
		Unchanged:  noLoss,
		Grace:      16, // it writes the index
		Settings: "data from blobs no-blobs blob-link blob-grace master-address:refuse-if-address accept-handover " +
			"exec interval http zeo zeo-blobs max-lag invalidation-queue-size" + app.PlaceSettings + app.HTTPSettings +
			app.ZEOSettings,
		Unused: []app.Unused{
			{Options: app.ForZEO + " zeo-blobs", Why: "requires --zeo", When: app.Without("zeo")},
			{Options: app.ForHTTP, Why: "requires --http", When: app.Without("http")},
			{Options: "exec", Why: "requires --accept-handover",
				When: func(v *app.Values) bool { return !v.IsOn("accept-handover") }},
		},
		Options: func() app.Options { return &watchOptions{} },
		Run:     announced(app.EachWithResult(runWatch)),
	}
}

type watchOptions struct {
	app.Common
	app.HTTPOptions
	app.ZEOOptions
	once, acceptHandover, noBlobs, blobLink bool
	interval, blobGrace, maxLag, maxQuiet   time.Duration
	refuseIfAddress                         []string
	exec, zeoBlobs                          string
}

func (o *watchOptions) Flags() []cli.Flag {
	return slices.Concat(o.WithPlace(
		app.Needed{StringFlag: app.TextFlag(&o.From, "from", "",
			"the `REPOSITORY` to follow: a directory, or "+transport.RemoteForms()+" to pull from another host")},
		o.DataFlag("the standby's `DATA.FS`; it is created if it does not exist"),
		app.BoolFlag(&o.once, "once", "apply everything that has arrived, then exit"),
		app.TimeFlag(&o.interval, "interval", standby.DefaultInterval,
			"the `TIME` between two polls of the repository"),
		app.ListFlag(&o.refuseIfAddress, "refuse-if-address", "refuse while this host has the master's `ADDRESS`, an "+
			"IP address or a name, which is resolved at each poll"),
		app.BoolFlag(&o.acceptHandover, "accept-handover",
			"become the master when the master hands over to this standby"),
		app.TextFlag(&o.exec, "exec", "", "with --accept-handover: the shell `COMMAND` that starts the ZEO server"),
		app.TextFlag(&o.Blobs, "blobs", "", "the standby's blob directory `DIR`, to which the blobs of each "+
			"increment are copied first; by default that of the previous run"),
		app.BoolFlag(&o.noBlobs, "no-blobs", "do not copy blobs: another tool copies them"),
		app.BoolFlag(&o.blobLink, "blob-link", "hard-link blobs from the repository instead of copying them, if it "+
			"is on the same file system. Damage to a blob then also damages its backup"),
		app.TimeFlag(&o.blobGrace, "blob-grace", standby.DefaultBlobGrace,
			"keep a blob for `TIME` after a pack on the master has removed it"),
		app.QueueSizeFlag(&o.QueueSize), o.JSONFlag(), o.VerboseFlag(),
	), o.HTTPFlags("",
		"serve the status page, /healthz, /role and /metrics at `HOST:PORT`; without HOST on the loopback interface "+
			"only",
	), []cli.Flag{
		app.TimeFlag(&o.maxLag, "max-lag", monitor.DefaultMaxLag,
			"report unhealthy if the standby was last up to date more than `TIME` ago"),
		app.TimeFlag(&o.maxQuiet, "max-quiet", 0, "report unhealthy if nothing was applied for longer than `TIME`, "+
			"for a database that is never idle that long; by default there is no limit"),
	}, o.ZEOFlags(), []cli.Flag{
		app.TextFlag(&o.zeoBlobs, "zeo-blobs", "", "send ZEO clients the blobs in `DIR`, which the hosts share or "+
			"another tool copies; by default the blobs that watch copies"),
	})
}

func (o *watchOptions) Mode() app.Mode { return app.Mode{Service: !o.once} }

func runWatch(ctx context.Context, o *watchOptions, out *ui.Console) (any, error) {
	place, err := o.Open(o.From, out.Logger())
	if err != nil {
		return nil, err
	}
	defer place.Close()
	w, err := o.replayOptions()
	if err != nil {
		return nil, err
	}
	health, err := o.health(ctx, out.Logger())
	if err != nil {
		return nil, err
	}
	log := out.Logger()
	if !o.once {
		log = out.ServiceLogger()
	}
	w.Readers, err = ui.Interruptible(ctx, func() (standby.Readers, error) { return o.readers(health, log) })
	if err != nil {
		return nil, asService(ctx, err)
	}
	stop, err := o.ServeHTTP(ctx, o.Command, health.Handler(), log, app.PageSource(&o.Common))
	if err != nil {
		return nil, asService(ctx, err)
	}
	defer stop()
	ended, hooks := daemon.NotifySystemd(ctx, health, log), out.Notifier.Hooks
	replays := replayed{Observer: health, Trail: hooks.Trail(ctx), command: o.AfterReplay}
	lookedOut := daemon.LookOut(ctx, out.Notifier, health)
	w.Source, w.Log, w.Observer = place, log, replays
	if !o.once { // else its error is recorded like that of any command
		record := func(err error) { app.RecordDamage(ctx, &o.Common, log, err) }
		w.Observer = damageObserver{Observer: replays, steps: o.Advisor(), record: record, last: new(fault.Tracker)}
	}
	w.Summary = func(ctx context.Context, u standby.Undone) string {
		lost := lostWork{Work: findLostWork(ctx, o.NewProgress(out), w.Data, u.After), isUndone: true}
		return lost.summarise(savedOptions(&o.Common, u.Saved, u.IsWhole))
	}
	w.CompleteCommand = o.Advisor().Complete
	if o.BeforeReplay != "" {
		w.BeforeReplay = func(ctx context.Context) error { return hooks.BeforeReplay(ctx, o.BeforeReplay) }
	}
	turn := func(ctx context.Context) { o.auditBlobs(ctx, w.Data, log) }
	if !o.once {
		defer auditor.InBackground(ctx, turn)()
	}
	res, err := standby.Watch(ctx, w)
	err = withKeyStep(&o.Common, err)
	if o.once && err == nil {
		defer turn(ctx)
	}
	ended(err)
	replays.End()
	lookedOut()
	var result any
	if res.TookOver {
		result = res
		if next := startBackups(&o.Common); next != "" {
			log.Info("the new master needs backups", "data", w.Data, "next", next)
		}
		_ = hooks.Follow(ctx, hook.Spec{Name: "after-promote", Operation: "promote", Command: o.AfterPromote,
			Result: res.State, Err: err})
	}
	if err != nil || !o.once && !o.JSON {
		return result, err
	}
	if !res.TookOver {
		leftOut := app.Keeping(res.LeftOut, "the transactions are applied")
		return res, cmp.Or(out.Quietly(res, func(w io.Writer) { printWatch(w, res) }), leftOut)
	}
	return res, out.Report(res, func(w io.Writer) { // also under cron: somebody has to act
		printWatch(w, res)
		ui.PrintNext(w, "", startBackups(&o.Common))
	})
}

// replayOptions checks the options of the replay itself.
func (o *watchOptions) replayOptions() (w standby.WatchOptions, err error) {
	if o.interval <= 0 {
		return w, fault.New(fault.Usage, "watch: --interval %s must be greater than 0", o.interval)
	}
	if o.Blobs != "" && o.noBlobs {
		return w, fault.New(fault.Usage, "--blobs and --no-blobs exclude each other")
	}
	w = standby.WatchOptions{Once: o.once, Interval: o.interval, Hint: o.DB.From.Local(),
		Blobs:           standby.BlobOptions{Directory: o.Blobs, None: o.noBlobs, Grace: o.blobGrace},
		RefuseIfAddress: o.refuseIfAddress, AcceptHandover: o.acceptHandover, Exec: o.exec, Version: version}
	w.Blobs.Link = o.blobLink
	w.Repository = o.DB.AsMaster()
	if !o.LimitRate.Given {
		w.Blobs.Store = w.Hint
	}
	w.Data, err = filepath.Abs(o.Data)
	w.QueueSize = clientcache.QueueSize(w.Data, o.QueueSize)
	return w, err
}

func printWatch(w io.Writer, r standby.WatchResult) {
	at := r.State.Applied
	plain.Fprintf(w, "%s applied; at position %d, transaction %s (%s)\n", fault.Count(r.Increments, "increment"),
		at.Position, at.LastTID, ui.TimeText(at.LastTID.Time()))
	if r.TookOver {
		plain.Fprintf(w, "the master has handed over: this node is the master now, in epoch %d\n", r.State.Epoch())
	}
}

// auditBlobs takes a turn of the audit of a standby's blob directory, if one is due. It has its own connection.
func (o *watchOptions) auditBlobs(ctx context.Context, data string, log *slog.Logger) {
	st, _, err := node.ReadState(ctx, data)
	if err != nil || st.Role != node.Standby || st.Blobs == nil || !st.Blobs.Whole {
		return // the condition of the standby reports that
	}
	live := audit.Live{Data: data, Blobs: st.Blobs.Directory, Records: auditstate.OfStandby(data), IsStandby: true,
		IsBeside: !o.once, Log: log}
	if repo := o.DB.From.Local(); repo != "" {
		defer live.Separate(ctx, audit.Links{Repository: backend.Dir(repo), AreWanted: o.blobLink,
			Reserve: o.DB.Reserve()})
	}
	if !live.IsDue(ctx) {
		return
	}
	if place, err := o.Open(o.From, log); err == nil {
		defer place.Close()
		live.Turn(ctx, place, st.Applied.Entry)
	}
}
