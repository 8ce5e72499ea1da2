package main

import (
	"fmt"
	"io"
	"log/slog"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

func watchCommand() *cli.Command {
	return command(&cli.Command{
		Name:  "watch",
		Usage: "keep a standby's Data.fs current (daemon)",
		Flags: append(withPlace(
			needed{&cli.StringFlag{Name: "from",
				Usage: "the `REPOSITORY` to follow: a directory, or sftp://user@host/path to pull from another host"}},
			dataFlag("the standby's `DATA.FS`; it is created if it does not exist"),
			&cli.BoolFlag{Name: "once", Usage: "apply everything that has arrived, then end"},
			&cli.DurationFlag{Name: "interval", Usage: "the `TIME` between two polls of the repository",
				Value: standby.DefaultInterval},
			&cli.StringSliceFlag{Name: "refuse-if-address",
				Usage: "refuse while this host has the master's `ADDRESS`, an IP address or a name, which is " +
					"resolved at each poll; may be repeated"},
			&cli.BoolFlag{Name: "accept-handover",
				Usage: "become the master when the master hands over to this standby"},
			&cli.StringFlag{Name: "exec", Usage: "with --accept-handover: the shell `COMMAND` that starts the ZEO " +
				"server"},
			&cli.StringFlag{Name: "blobs", Usage: "the standby's blob directory `DIR`, which gets the blobs of each " +
				"increment first; by default the one of the run before"},
			&cli.BoolFlag{Name: "no-blobs", Usage: "bring no blobs: other means do"},
			&cli.DurationFlag{Name: "blob-grace", Usage: "remove a blob `TIME` after a pack of the master has",
				Value: standby.DefaultBlobGrace},
			jsonFlag, verboseFlag,
		), append(healthFlags(), zeoFlags()...)...),
		Action: onPlace("from", watchAction),
	}, nil, `Verifies each increment completely, then appends it to the standby's Data.fs.
A new full is built beside Data.fs and then replaces it. watch holds ZODB's
lock, so that no ZEO server opens Data.fs for writing. A read-only
FileStorage may open it.

When this node is promoted, a running watch ends with 0. It refuses to start,
and a running one ends, if
 - this node was promoted before,
 - another process holds the lock,
 - this host has the master's address, or
 - Data.fs and the repository have different histories.
A gap or a damaged increment does not end it: zodbrepl status names the
condition. On SIGTERM, watch writes Data.fs.index and ends.

With --blobs, the blobs of an increment are in DIR, durable, before the
transactions that name them are in Data.fs. The first run brings those of all
that was applied before. DIR has ZODB's layout bushy, or the one that it has
already.

With --accept-handover, watch becomes the master when the master runs
zodbrepl handover: it applies the last increment, records the role, releases
the lock, runs COMMAND, checks that a server has opened Data.fs, and ends
with 0. In a systemd service, COMMAND must start the server as a service of
its own (systemctl start zeo): the processes of watch's service end with it.

With --http, watch answers GET /, a page for people, /healthz, /role and
/metrics. /healthz returns 200 if the standby had everything in the
repository at most --max-lag ago; else it returns 503 and the reason. /role
returns the role; /role?is=standby returns 200 or 503. /metrics is for
Prometheus. When watch has ended, for instance after a promotion, nothing
answers.

As a systemd service of Type=notify, watch notifies systemd when it follows
the repository, of its status, and, for the watchdog, of its progress.`,
		"zodbrepl watch --from /srv/increments --data /srv/zeo/Data.fs \\\n   --refuse-if-address 10.0.0.5", 3, 4, 5,
		6)
}

func watchAction(c *cli.Context, place incremental.Place) error {
	if c.Duration("interval") <= 0 {
		return fault.New(fault.Usage, "watch: --interval %s is not more than 0", c.Duration("interval"))
	}
	data, err := filepath.Abs(c.String("data"))
	if err != nil {
		return err
	}
	blobs := standby.BlobOptions{Directory: c.String("blobs"), None: c.Bool("no-blobs"),
		Grace: c.Duration("blob-grace")}
	if blobs.Directory != "" && blobs.None {
		return fault.New(fault.Usage, "--blobs and --no-blobs exclude each other")
	}
	hint := transport.LocalDir(c.String("from"))
	if !c.IsSet("limit-rate") {
		blobs.Store = hint
	}
	once := c.Bool("once")
	health, err := healthOf(c)
	if err != nil {
		return err
	}
	log := logger(c)
	if !once {
		log = logTo(c, c.App.ErrWriter, slog.LevelInfo)
	}
	readers, err := readersOf(c, health, log)
	if err != nil {
		return err
	}
	stop, err := serveHTTP(c, health.Handler(), log)
	if err != nil {
		return err
	}
	defer stop()
	ended := notify(c.Context, health, log)
	replays, lookedOut := replayed{health, newTrail(c)}, lookOut(c, health)
	res, err := standby.Watch(c.Context, standby.WatchOptions{
		Source: place, Data: data, Once: once, Interval: c.Duration("interval"),
		Hint: hint, Blobs: blobs, RefuseIfAddress: c.StringSlice("refuse-if-address"),
		AcceptHandover: c.Bool("accept-handover"), Exec: c.String("exec"),
		Version: version, Log: log, Observer: replays, BeforeReplay: beforeReplay(c), Readers: readers,
	})
	ended(err)
	replays.end()
	lookedOut()
	if res.TookOver {
		c.App.Metadata["result"] = res
		hook{"after-promote", "promote", res.State, err}.follow(c)
	}
	if err != nil {
		return err
	}
	if !once && !c.Bool("json") {
		return nil
	}
	return quietly(c, res, func(w io.Writer) {
		fmt.Fprintf(w, "%d increments applied; at position %d, transaction %s (%s)\n", res.Increments,
			res.State.Applied.Position, res.State.Applied.LastTID, timeText(res.State.Applied.LastTID.Time()))
		if res.TookOver {
			fmt.Fprintf(w, "the master has handed over: this node is the master now, in epoch %d\n",
				res.State.Epoch())
		}
	})
}
