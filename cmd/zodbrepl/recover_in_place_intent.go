package main

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/strictjson"
)

const (
	intentExt    = ".zodbrepl-in-place"
	intentFormat = 1
	maxIntent    = 16 << 10
	// releasedIntent is where 1.x has the same record, in the repository. Its copies in the targets are never read.
	releasedIntent = "findings/rollback.notice"
)

// intent is the record of a recovery in place that has not ended. It is beside Data.fs, for the next run of that
// command. It lapses when a commit after its horizon is backed up.
type intent struct {
	Format int       `json:"format"`
	Begun  time.Time `json:"announced_at"`
	// Horizon is not before any transaction that existed at the beginning, and is before every later one.
	Horizon filestorage.TID `json:"horizon_tid"`
	// After is the last entry before the rollback. It is zero while the last commits are being backed up.
	After history.Name `json:"after_entry,omitzero"`
	// Given is the recovery point as it was typed, and Exact the same in a form that means the same at any time.
	Given string `json:"given_at,omitempty"`
	Exact string `json:"exact_at,omitempty"`
	// IsLatest: Exact stands for the newest state of this database, so it is not that of the others.
	IsLatest bool `json:"is_latest,omitempty"`
	// HasUnsaved: commits are given up that are in no increment.
	HasUnsaved bool `json:"has_unsaved,omitempty"`
}

// newIntent returns the intent of a recovery of a Data.fs that begins now.
func newIntent(ctx context.Context, data string) intent {
	now := clock.Now(ctx)
	last, _ := lastOf(ctx, data) // it is later than now only after a wrong clock
	return intent{Begun: now.UTC(), Horizon: max(last, filestorage.TIDFromTime(now))}
}

// readIntent returns the intent that an interrupted run has left, also one that has lapsed.
func readIntent(ctx context.Context, data string, repo backend.Dir) (in intent, ok bool, err error) {
	path := data + intentExt
	content, err := durable.ReadFile(path, maxIntent)
	if errors.Is(err, fs.ErrNotExist) {
		path = repo.Path(releasedIntent)
		content, err = backend.ReadSmall(ctx, repo, releasedIntent, maxIntent)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return in, false, nil
	}
	if err != nil || len(content) == 0 {
		return in, false, err
	}

	if err := strictjson.DecodeKnown(content, &in); err != nil || in.Format != intentFormat {
		return intent{}, false, fault.New(fault.Corrupt, "%s is not the record of a recovery", path).Because(err)
	}
	return in, true, nil
}

func (in intent) write(data string) error {
	in.Format = intentFormat
	content, err := json.MarshalIndent(in, "", "  ")
	if err == nil {
		err = durable.WriteFile(data+intentExt, data, append(content, '\n'))
	}
	if err != nil {
		return fault.Unwritable(data+intentExt, err, "run this command again")
	}
	return nil
}

// removeIntent also works after a signal.
func removeIntent(ctx context.Context, data string, repo backend.Dir) error {
	_ = repo.Remove(context.WithoutCancel(ctx), releasedIntent) // it is rarely there, and lapses with the next commit
	return durable.Remove(data + intentExt)
}

// removeLapsedIntent follows an increment. Data.fs and the repository, which show the lapse, may be lost later.
func (b *backup) removeLapsedIntent(ctx context.Context) {
	n, ok, _ := readIntent(ctx, b.Data, b.base.Repository) // no recovery uses one that cannot be read
	if !ok || b.isInPlace || lastWork(ctx, b.Data) <= n.Horizon {
		return
	}
	if err := removeIntent(ctx, b.Data, b.base.Repository); err != nil {
		b.base.Log.Warn("cannot remove the record of an earlier recovery", "file", b.Data+intentExt, "err", err,
			"next", "remove that file")
	}
}

// takeOverIntent continues an interrupted run, unless the site has gone on without the rollback. With the same --at it
// takes the recovery point too: that run alone knows what "2 hours ago" or before:latest meant.
func (p *inPlace) takeOverIntent(ctx context.Context) {
	n, ok, err := readIntent(ctx, p.output, p.backup.base.Repository)
	if errors.Is(err, fault.Corrupt) {
		p.out.Logger().Warn("the record of an interrupted recovery is not used", "err", err)
	}
	if !ok {
		return
	}

	if p.lastSaved(ctx) > n.Horizon && !p.hasSaved(ctx) { // the site has gone on, and has lost Data.fs since
		return
	}

	isSameCommand := n.Exact != "" && n.Given == p.at
	if lastWork(ctx, p.output) > n.Horizon {
		p.isInUse = isSameCommand && (readPendingRollback(ctx, p.output).isUnrecorded() ||
			n.After == p.backup.ownLog(ctx).Hint().Head.Name && p.backup.isRolledBack(ctx))
		if !p.isInUse {
			return
		}
	}

	p.hasIntent = true
	p.isUnfinished = true
	p.wasInterrupted = true
	p.intent = n
	if n.Given != p.at { // this run may undo the empty transactions of that one
		p.intent.Horizon = max(n.Horizon, newIntent(ctx, p.output).Horizon)
	}
	if !isSameCommand {
		p.intent.Exact = ""
		p.intent.IsLatest = false
		p.intent.After = history.Name{}
	}
}

// readPoint returns the recovery point of some databases: that of an interrupted run, or else --at. It is nil if a
// person is to be asked.
func readPoint(ctx context.Context, out *ui.Console, all ...*inPlace) (*moment.Value, error) {
	i := slices.IndexFunc(all, func(p *inPlace) bool {
		return p.intent.Exact != "" && (len(all) == 1 || !p.intent.IsLatest)
	})
	if i < 0 {
		if len(all) == 1 && all[0].isAsking(out) {
			return nil, nil
		}
		at, err := all[0].ReadMoment(ctx, all[0].at, out)
		if err == nil && !at.Before && app.IsFuture(at.End.Add(-time.Minute), app.HostNow(ctx)) {
			err = fault.New(fault.Usage, "--at %q means the end of that day, which is still to come", all[0].at).
				Keeping("nothing was changed").Remedy("give a time of day\nfor the state at the beginning of that "+
				"day, give --at %s\nfor the newest backup, give --at latest", fault.Quote("before:"+all[0].at))
		}
		return &at, err
	}

	n := all[i].intent
	out.Logger().Warn("continuing an interrupted recovery in place", "reason",
		"it began at "+fault.Time(n.Begun)+", with the recovery point "+n.Exact)
	at, err := moment.Parse(n.Exact, app.HostNow(ctx)) // also if the clock has gone back
	at.IsKnown = n.After != history.Name{}             // it was planned, and Data.fs may since have lost the tid
	return &at, err
}

// intend stores the intent, with the recovery point if that is known.
func (p *inPlace) intend() error {
	p.intent.Given = p.at
	if p.point != nil && !p.point.Latest {
		p.intent.Exact = p.point.String()
	}
	p.hasIntent = true
	return app.Keeping(p.intent.write(p.output), "nothing was changed")
}

// withdraw removes the intent, when no work is left. Without ZODB's lock it may be that of another run.
func (p *inPlace) withdraw(ctx context.Context) {
	if p.unlock == nil || !p.hasIntent {
		return
	}
	if err := removeIntent(ctx, p.output, p.backup.base.Repository); err != nil {
		p.out.Logger().Warn("cannot remove the record of this recovery; it lapses with the next commit", "data",
			p.output, "err", err)
	}
}
