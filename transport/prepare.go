package transport

import (
	"context"
	"time"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Prepare readies a repository for a backup whose entry the targets can take, and returns the options for that backup:
//
//   - A repository without a log continues the history of the targets: see Continue.
//   - So does one whose disk has been away while the backups went on.
//   - The repository of a host that is the master again gets the newest chain from a target that is a plain directory.
//   - With Adopt, the backup continues the history of another host or path, if need be in a new epoch.
//
// It reads no target when the repository has a log that reaches the epoch of this node, and has been neither away
// nor moved.
func Prepare(ctx context.Context, c ContinueOptions, o incremental.BackupOptions) (incremental.BackupOptions, error) {
	c, err := c.withDefaults().chooseWay(ctx)
	if err != nil {
		return o, err
	}
	o.Adopt = o.Adopt || c.Adopt
	o.Patches = c.MayPatch
	if len(c.Targets) > 0 {
		o.Targets = c.openBriefly
		o.RestoreLog = func(ctx context.Context) error {
			_, err := Continue(ctx, c)
			if err != nil && fault.Kept(err) == "" {
				return fault.New(nil, "").Because(err).Keeping("nothing was backed up")
			}
			return err
		}
	}
	if c.takesOver {
		return c.takeOver(ctx, o)
	}
	if err := c.continueReturned(ctx); err != nil {
		return o, err
	}
	return o, c.catchUp(ctx)
}

const briefly = 10 * time.Second

// openBriefly opens the targets for a question that must not hold up a backup.
func (o ContinueOptions) openBriefly() (targets []backend.Place) {
	o.Connect.Timeout = briefly
	for _, where := range o.Targets {
		if place, err := Open(where, o.Connect); err == nil { // else the shipment fails
			targets = append(targets, place)
		}
	}
	return targets
}

// hasBackedUp reports whether this host has written an entry of its own to a repository, which it tests first.
func hasBackedUp(ctx context.Context, repo backend.Dir) bool {
	return hints.ReadOwn(ctx, repo).Exclusive != ""
}

// catchUp gives a repository that ends before the promotion of this node what other masters have backed up since. It
// only saves time, as fetch does, so it passes over a target that cannot be read, and leaves refusals to the backup.
func (o ContinueOptions) catchUp(ctx context.Context) error {
	if o.Promoted < 2 {
		return nil
	}
	log := repository.ReadLog(o.Repository)
	own := log.Sight(ctx, history.Line{}, hints.ReadOwn(ctx, o.Repository).Log)
	if len(own.Epochs) == 0 || own.Hint().Head.Epoch >= o.Promoted {
		return nil
	}
	repo, err := repository.Open(ctx, o.Repository)
	if err != nil {
		return nil
	}
	var newest *past
	for _, where := range o.Targets {
		if LocalDir(where) == "" {
			continue
		}
		p, err := readPast(ctx, o, where)
		if err != nil || p == nil || p.head().Epoch != o.Promoted || p.mayContinue(o) != nil {
			continue
		}
		families := repo.Families()
		if delete(families, p.family); len(families) == 0 && p.isAfter(newest) { // a repository holds only one family
			newest = p
		}
	}
	if newest != nil {
		o.fetch(ctx, LocalDir(newest.where))
	}
	return ctx.Err()
}
