package inplace

import (
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// takeOverIntent continues an interrupted run, unless the site has gone on without the rollback. With the same --at it
// takes the recovery point too: that run alone knows what "2 hours ago" or before:latest meant.
func (p *Recovery) takeOverIntent(ctx context.Context) {
	n, ok, err := rollback.ReadIntent(ctx, p.data, p.backup.Repository)
	if errors.Is(err, fault.Corrupt) {
		p.options.Log.Warn("the record of an interrupted recovery is not used", "err", err)
	}
	if !ok {
		return
	}

	if p.lastSaved(ctx) > n.Horizon && !p.hasSaved(ctx) { // the site has gone on, and has lost Data.fs since
		return
	}

	isSameCommand := n.Exact != "" && n.Given == p.at
	if datafs.LastWork(ctx, p.data) > n.Horizon {
		p.isInUse = isSameCommand && (rollback.ReadPending(ctx, p.data).IsUnrecorded() ||
			n.After == p.ownLog(ctx).Hint().Head.Name && p.backup.IsRolledBack(ctx))
		if !p.isInUse {
			return
		}
	}

	p.hasIntent = true
	p.isUnfinished = true
	p.wasInterrupted = true
	p.intent = n
	if n.Given != p.at { // this run may undo the empty transactions of that one
		p.intent.Horizon = max(n.Horizon, rollback.NewIntent(ctx, p.data).Horizon)
	}
	if !isSameCommand {
		p.intent.Exact = ""
		p.intent.IsLatest = false
		p.intent.After = history.Name{}
	}
}

// readPoint returns the recovery point of some databases: that of an interrupted run, or else --at. It is nil if a
// person is to be asked.
func readPoint(ctx context.Context, all ...*Recovery) (*moment.Value, error) {
	i := slices.IndexFunc(all, func(p *Recovery) bool {
		return p.intent.Exact != "" && (len(all) == 1 || !p.intent.IsLatest)
	})
	if i < 0 {
		if len(all) == 1 && all[0].command.MayAsk() {
			return nil, nil
		}
		at, err := all[0].command.ReadPoint(ctx)
		if err == nil && !at.Before && app.IsFuture(at.End.Add(-time.Minute), app.HostNow(ctx)) {
			err = fault.New(fault.Usage, "--at %q means the end of that day, which is still to come", all[0].at).
				Keeping("nothing was changed").Remedy("give a time of day\nfor the state at the beginning of that "+
				"day, give --at %s\nfor the newest backup, give --at latest", fault.Quote("before:"+all[0].at))
		}
		return &at, err
	}

	n := all[i].intent
	all[0].options.Log.Warn("continuing an interrupted recovery in place", "reason",
		"it began at "+fault.Time(n.Begun)+", with the recovery point "+n.Exact)
	at, err := moment.Parse(n.Exact, app.HostNow(ctx)) // also if the clock has gone back
	at.IsKnown = n.After != history.Name{}             // it was planned, and Data.fs may since have lost the tid
	return &at, err
}

// intend records beside Data.fs that a recovery in place has begun, and to which point, so that the next run can
// continue it after a crash.
func (p *Recovery) intend() error {
	p.intent.Given = p.at
	if p.point != nil && !p.point.Latest {
		p.intent.Exact = p.point.String()
	}
	p.hasIntent = true
	return app.Keeping(p.intent.Write(p.data), "nothing was changed")
}

// withdraw removes the intent, when no work is left. Without ZODB's lock it may be that of another run.
func (p *Recovery) withdraw(ctx context.Context) {
	if p.unlock == nil || !p.hasIntent {
		return
	}
	if err := rollback.RemoveIntent(ctx, p.data, p.backup.Repository); err != nil {
		p.options.Log.Warn("cannot remove the record of this recovery; it lapses with the next commit", "data",
			p.data, "err", err)
	}
}
