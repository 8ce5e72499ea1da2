package inplace

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore"
	"zodbrepl/transport"
)

// staleHost describes a master that went back to a snapshot: a target has commits that are neither in Data.fs nor in
// the repository. Whichever recovery point is chosen, the backups continue the log of that target, which the standbys
// follow, and which cannot be replaced if it is encrypted or in a bucket.
type staleHost struct {
	transport.Ahead
	hasOwnCommits bool // this host has committed since it went back
}

// examineTargets finds a target that is ahead of the repository. If Data.fs is missing its commits too, it sets
// p.stale, and makes "latest" mean the end of that target. It refuses that word if each side has commits of its own.
func (p *Recovery) examineTargets(ctx context.Context) error {
	ahead := p.findAhead(ctx)
	if ahead == nil {
		return ctx.Err()
	}
	if has, _ := datafs.Keeps(ctx, p.data, ahead.Last); has { // only the repository is stale
		if p.options.DryRun || p.isRehearsal {
			return nil
		}
		if err := p.continueTarget(ctx, *ahead, false); !fault.IsUnwritable(err) {
			return err
		}
		return nil // the backup fails in the same way, and the recovery goes on
	}

	own := max(datafs.LastWork(ctx, p.data), p.lastSaved(ctx))
	p.stale = &staleHost{Ahead: *ahead, hasOwnCommits: own > ahead.Last}
	p.stale.IsForked = ahead.IsForked || p.stale.hasOwnCommits
	if p.point == nil || !p.point.Latest {
		return nil
	}
	if p.stale.hasOwnCommits && !p.options.Discard && p.options.Only == "" {
		return p.refuseTwoHistories(own)
	}
	p.intent.IsLatest = true
	p.point = &moment.Value{TID: ahead.Last, Before: p.point.Before, IsKnown: true}
	return nil
}

// findAhead passes over a journal whose commits a rollback has given up.
func (p *Recovery) findAhead(ctx context.Context) *transport.Ahead {
	ahead := transport.FindAhead(ctx, p.backup.ContinueOptions(ctx))
	if ahead != nil && ahead.IsOnlyJournal && (p.intent.HasUnsaved || rollback.ReadPending(ctx, p.data) != nil) {
		return nil
	}
	return ahead
}

func (p *Recovery) refuseTwoHistories(own filestorage.TID) error {
	target, last := transport.TargetName(p.stale.Target), p.stale.Last
	return fault.New(fault.Diverged, "there are two latest states: this host went back to an older state and has "+
		"committed since, and %s has other commits, from before that", target).Keeping("nothing was changed").
		Remedy("to continue from the target, up to %s, and keep this Data.fs as Data.fs.replaced: %s\n"+
			"to continue with this host's commits, up to %s, while the target keeps its recovery points: %s\n"+
			"to compare the two first: %s",
			fault.Time(last.Time()), fault.Run("recover", "--at", last),
			fault.Time(own.Time()), fault.Run("recover", "--at", own), fault.Run("diff", target, p.data))
}

// isOfStaleRepository reports whether a result from the repository may be older than the state that the site had at
// the recovery point.
func (p *Recovery) isOfStaleRepository(res restore.RecoverResult) bool {
	isExact := p.point.Name != "" || p.point.TID == res.LastTID
	return p.stale != nil && !isExact && res.LastTID < p.stale.Last &&
		res.Repository == p.backup.Repository.String()
}

// locateInTargetAhead makes that target the source. It returns own if the target has pruned the recovery point.
func (p *Recovery) locateInTargetAhead(ctx context.Context, own restore.RecoverResult) (restore.RecoverResult, error) {
	targets, err := p.options.DB.Copies(ctx, site.Target)
	if err != nil {
		return restore.RecoverResult{}, err
	}
	before := p.options.Only
	for _, target := range targets {
		if target.Name == site.Parse(p.stale.Target).Name {
			p.options.Only = target.String()
		}
	}

	res, err := p.locateInBackups(ctx)
	if errors.Is(err, catalog.ErrMomentMissing) {
		p.options.Only = before
		return own, nil
	}
	return res, err
}

// reasonToKeep is restore.RecoverOptions.KeepOld. The repository is no lasting copy of this host's own commits, since
// it is set aside without its blobs.
func (p *Recovery) reasonToKeep(ctx context.Context, planned restore.RecoverResult) string {
	if p.stale == nil || p.options.Discard {
		return ""
	}
	switch last := datafs.LastWork(ctx, p.data); {
	case last > p.stale.Last:
		return "it has the commits that were made since this host went back to an older state"
	case last > p.lastSaved(ctx) && planned.Repository == p.backup.Repository.String():
		return "its last commits are not in the repository, and were not compared with the target"
	}
	return ""
}

// continueTarget lets the repository continue the log of a target that is ahead.
func (p *Recovery) continueTarget(ctx context.Context, ahead transport.Ahead, isRollback bool) error {
	o := p.backup.ContinueOptions(ctx)
	o.Replaced = isRollback
	aside, err := ahead.Continue(ctx, o)
	if err != nil {
		return fault.New(nil, "the repository cannot continue the history in %s", transport.TargetName(ahead.Target)).
			Because(err).Remedy("fix the cause, and run this command again: until then that target refuses all "+
			"backups\n%s", fault.NextStep(err))
	}
	if aside != "" {
		o.Log.Warn("the repository had another history than a target: its backups were set aside", "directory",
			o.Repository.Path(aside), "target", transport.TargetName(ahead.Target))
	}
	p.backup.ExpectsFull = true
	crashpoint.At(ctx, "history continued")
	return nil
}
