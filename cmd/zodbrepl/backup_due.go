package main

import (
	"context"
	"slices"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
)

// fullOptions say when a backup writes a full backup.
type fullOptions struct {
	full              bool
	fullEvery, fullAt string
	fullAbove         int
}

func (o *fullOptions) fullFlags() []cli.Flag {
	return []cli.Flag{
		app.BoolFlag(&o.full, "full F", "write a full backup, which starts a new chain"),
		app.TextFlag(&o.fullEvery, "full-every", "",
			"write a full backup when the newest chain reaches this `AGE`: 30d, 2w, 1y6mo"),
		app.PercentFlag(&o.fullAbove, "full-above",
			"write a full backup when the deltas of the newest chain exceed `PERCENT` of the size of its full backup"),
		app.TextFlag(&o.fullAt, "full-at", "", "write a full backup that is due only at these `TIMES` of the day: "+
			"02:00-05:00, in the site's time-zone, or else this host's. "+
			"One that is two days overdue is written at any time"),
	}
}

// policy returns when the backup writes a full by itself.
func (o *fullOptions) policy() (p incremental.FullPolicy, err error) {
	if p.Above = o.fullAbove; p.Above < 0 {
		return p, fault.New(fault.Usage, "backup: --full-above %d is less than 0", p.Above)
	}
	if age := o.fullEvery; age != "" {
		if p.Every, err = retention.ParseAge(age); err != nil {
			return p, err
		}
	}
	if times := o.fullAt; times != "" {
		p.At, err = incremental.ParseTimeOfDay(times)
	}
	return p, err
}

// fullTurn is what the backups of several databases share. One run makes one full that is due, the one that has waited
// longest, after the deltas of all databases: these must not wait for the fulls of the others.
type fullTurn struct {
	mu      sync.Mutex // guards due and storage
	due     incremental.DueFull
	storage string
	come    bool // the backup of that database makes it now
}

// backupAll backs up each database, and then makes the full backup whose turn it is.
func backupAll(ctx context.Context, r *app.Request) error {
	var turn *fullTurn
	h := &housekeeping{}
	do := app.ActionOf(func(ctx context.Context, o *backupOptions, out *ui.Console) (any, error) {
		return runBackup(ctx, o, out, turn, h)
	})
	if !r.IsForSeveral() {
		return r.ForEach(ctx, do)
	}
	if err := checkNames(ctx, r.Jobs); err != nil {
		return err
	}
	turn = &fullTurn{}
	h.backUpOthers = func(ctx context.Context, storage string) { backUpOthers(ctx, r, storage) }
	defer h.fillQueued(ctx)
	b := app.NewBatch(r)
	b.Run(ctx, r.Jobs, do)
	if turn.come = turn.storage != "" && ctx.Err() == nil; turn.come {
		i := slices.IndexFunc(r.Jobs, func(j app.Job) bool { return j.Storage == turn.storage })
		b.Run(ctx, r.Jobs[i:i+1], do)
	}
	return b.End(ctx)
}

// backUpOthers backs up all databases but one during housekeeping, and leaves a full backup that is due to the next
// run. Each job reports its own failure.
func backUpOthers(ctx context.Context, r *app.Request, storage string) {
	isSkipped := func(j app.Job) bool {
		o, ok := j.Options.(*backupOptions)
		return !ok || j.Storage == storage || o.full || o.deep || o.adopt || o.replaced || o.name.Given
	}
	do := app.ActionOf(func(ctx context.Context, o *backupOptions, out *ui.Console) (any, error) {
		return runBackup(ctx, o, out, &fullTurn{}, nil)
	})
	app.NewBatch(r).Run(ctx, slices.DeleteFunc(slices.Clone(r.Jobs), isSkipped), do)
}

// withDueFull runs a backup, which ships what it has made, and another one for the full that is due then.
// A nil turn is that of the only database.
func (turn *fullTurn) withDueFull(storage string,
	backup func(incremental.DueFull) (backupDocument, error)) (backupDocument, error) {
	several := turn != nil
	var out backupDocument
	if !several || !turn.come {
		var err error
		if out, err = backup(incremental.DueFull{}); err != nil || out.Due.Reason == "" {
			return out, err
		}
		if several {
			turn.mu.Lock()
			defer turn.mu.Unlock()
			if turn.storage == "" || out.Due.Since.Before(turn.due.Since) {
				turn.due, turn.storage = out.Due, storage
			}
			return out, nil
		}
		turn = &fullTurn{due: out.Due}
	}
	full, err := backup(turn.due)
	if full.Action != "" {
		out = full
	}
	if err != nil {
		err = fault.New(nil, "the full backup that was due (%s) failed", turn.due.Reason).Because(err).
			Keeping("all transactions are backed up in the existing chain")
	}
	return out, err
}
