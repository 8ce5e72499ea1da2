package main

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
	"zodbrepl/transport/ssh"
)

func liveFlags() []cli.Flag {
	return append([]cli.Flag{
		&cli.BoolFlag{Name: "live",
			Usage: "stay, and bring each commit to the repository and the targets at once (service)"},
		&cli.DurationFlag{Name: "increment-every", Value: live.DefaultEvery,
			Usage: "with --live: make an increment after `TIME`"},
		&cli.StringFlag{Name: "increment-size", Value: "16M",
			Usage: "with --live: make an increment when `SIZE` was committed since the last one"},
		&cli.DurationFlag{Name: "durable-every", Value: live.DefaultDurableEvery,
			Usage: "with --live: of many commits, a repository makes those of `TIME` durable at once; 0: each"},
		&cli.DurationFlag{Name: "max-lag", Value: monitor.DefaultMaxLag,
			Usage: "with --live: it is unhealthy if commits do not arrive at a target for longer than this `TIME`"},
	}, httpFlags(&cli.StringFlag{Name: "http",
		Usage: "with --live: answer as zodbrepl serve does at `HOST:PORT`; without HOST on the loopback interface " +
			"only"})...)
}

// asService is the result of a service: a signal is its end and no failure, also before it has begun.
func asService(c *cli.Context, err error) error {
	if c.Context.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// backupLive runs until a signal ends it, or this master has handed over.
func backupLive(c *cli.Context, o incremental.BackupOptions, targets []string, to ssh.Options) error {
	if _, several := c.Context.Value(fullTurnKey{}).(*fullTurn); several {
		return fault.New(fault.Usage, "backup --live is for one database").Keeping("nothing was backed up").
			Remedy("name it with --storage, and run one service for each")
	}
	size, err := transport.ParseRate(c.String("increment-size"))
	if err != nil || size > live.MaxSize || c.Duration("increment-every") <= 0 {
		return fault.New(fault.Usage, "--increment-size %s, --increment-every %s", c.String("increment-size"),
			c.Duration("increment-every")).Because(err).Remedy("give a size up to 32MiB, and a time, as 5m")
	}
	log := logTo(c, c.App.ErrWriter, slog.LevelInfo)
	o.Log = log
	lo := live.Options{Data: o.Data, Repository: o.Repository, Every: c.Duration("increment-every"), Size: size,
		DurableEvery: c.Duration("durable-every"), Blobs: o.Blobs, Replaced: o.Replaced, Log: log}
	observer := &monitor.Live{MaxLag: c.Duration("max-lag"), Places: 1 + len(targets)}
	lo.Observer = observer
	o.Moved = observer.Moved
	var pruning sync.Mutex
	prune := func() { // the journal goes on meanwhile
		if !pruning.TryLock() {
			return
		}
		go func() {
			defer pruning.Unlock()
			if c.Bool("prune") {
				if err := pruneRepository(c, o.Repository); err != nil && c.Context.Err() == nil {
					log.Error("the daily prune failed", "repository", o.Repository, "err", err, "next",
						fault.Next(err))
				}
			}
			var shipped []transport.TargetResult
			for _, where := range targets {
				shipped = append(shipped, transport.TargetResult{Target: where})
			}
			pruneTargets(c, o.Repository, shipped)
		}()
	}
	hooks := newTrail(c)
	defer hooks.end()
	lo.Backup = func(ctx context.Context, delivered history.Boundary) error {
		due := incremental.DueFull{}
		o.Delivered = delivered
		for {
			o.Due = due
			res, err := node.Backup(ctx, o)
			if ctx.Err() == nil {
				hooks.add(hook{"after", "backup", backupDocument{BackupResult: res}, err})
			}
			if err != nil {
				if !live.IsFinal(err) { // else it is that of the command
					countFailure(c, err)
				}
				return err
			}
			tellFull(log, res)
			if res.Due.Reason == "" || due.Reason != "" {
				prune()
				return res.Damage
			}
			due = res.Due
		}
	}
	for _, where := range targets {
		place, err := transport.Open(where, to)
		if err != nil {
			return err
		}
		defer place.Close()
		so := transport.ShipOptions{Repository: o.Repository, Targets: []string{where}, Options: to, Log: logger(c),
			Replaced: o.Replaced, Blobs: o.Blobs.Directory}
		lo.Targets = append(lo.Targets, live.Target{Place: place, Ship: func(ctx context.Context, known bool) error {
			so := so
			so.Known = known
			_, err := transport.Ship(ctx, so)
			return err
		}})
	}
	stop, err := serveLive(c, observer, log)
	if err != nil {
		return err
	}
	defer stop()
	log.Info("backing up live", "data", o.Data, "repository", o.Repository)
	before, _, err := node.ReadState(o.Data)
	if err != nil {
		return err
	}
	end := lookOutLive(c, observer, log)
	err = live.Run(c.Context, lo)
	end()
	after, _, failed := node.ReadState(o.Data)
	if errors.Is(err, fault.Refused) && failed == nil && after.Role == node.Standby && before.Role != node.Standby {
		log.Info("this host was the master and is a standby now: the backup ends", "data", o.Data, "next",
			"start zodbrepl watch here")
		return nil
	}
	return err
}
