package app

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/damagereport"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// RecordDamage makes a finding of the damage that a command has met in a repository. verify records its own.
func RecordDamage(ctx context.Context, c *Common, log *slog.Logger, err error) {
	pointToDamage(ctx, c, log, err)
	named, damage := backend.DamageIn(err)
	where := site.Parse(named)
	if p, ok := errors.AsType[repository.Problem](err); ok && damage == nil && fault.IsDamage(p) {
		damage = p
	}
	// An error that names no repository is about the only one that the command reads, if it has no other files.
	if where.Name == "" && c.Is.Has(ReadsOne) {
		where = c.DB.Repository
	}
	// A standby waits for a missing file: it may be on its way, and its condition reports that.
	isPassing := errors.Is(err, repository.ErrPruned) || c.Is.Has(Replays) && !errors.Is(damage, fault.Corrupt)
	if damage == nil || where.Name == "" || c.Is.Has(Verifies) || isPassing || errors.Is(damage, fault.LaterFormat) ||
		ctx.Err() != nil {
		return
	}
	known := []site.Address{c.DB.From, c.DB.Repository}
	if !slices.ContainsFunc(known, where.Is) {
		known = c.DB.OtherCopies(ShortPatience)
	}
	place, failed := c.OpenBriefly(ctx, where.Among(known...), nil, log) // with the options of its URL
	if failed != nil {
		log.Warn("cannot record a finding, so check does not report it", "err", failed)
		return
	}
	defer place.Close()
	finding.Open(ctx, "", place).Keep(ctx, log,
		finding.New(finding.DamagedRepository, finding.Thorough, place.String(), damage))
}

// pointToDamage lets a prune of the repository find what a command that ended with err has recorded beside Data.fs.
func pointToDamage(ctx context.Context, c *Common, log *slog.Logger, err error) {
	if !errors.Is(err, fault.Corrupt) || c.Data == "" || c.Repository == "" || c.DryRun {
		return
	}
	place, err := c.OpenBriefly(ctx, c.DB.Repository, nil, log)
	if err == nil {
		defer place.Close()
		err = damagereport.PointTo(ctx, place, site.Absolute(c.Data))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Warn("cannot record for prune that Data.fs is damaged", "err", err)
	}
}

// DamageObserver records the damage that a running watch meets. Its condition reports that only until a new full
// backup leads past it. The observer below it gets errors with complete next steps.
type DamageObserver struct {
	standby.Observer
	Steps  Advisor
	Record func(error)
	Last   *fault.Tracker
}

// Polled implements standby.Observer.
func (o DamageObserver) Polled(st node.State, err error) {
	o.Observer.Polled(st, o.Steps.Explain(err))
	if o.Last.IsNew("poll", fault.IdentityOf(err)) && err != nil {
		o.Record(err)
	}
}

// StandbyOfBlobs returns the Data.fs on this host whose watch has filled the blob directory dir, and the entry that it
// has applied unless it was promoted since. It is the configured one, which may be "", or one that the repository
// names. data is "" if there is none.
func StandbyOfBlobs(ctx context.Context, dir, configured string, repo backend.Source) (data string,
	applied history.Name) {
	given, err := os.Stat(dir)
	if err != nil {
		return "", applied
	}
	paths, log := []string{configured}, repository.ReadLog(repo)
	statuses, _, _ := repository.ReadStandbyStatuses(ctx, repo) // verify reports a repository that cannot be read
	for _, s := range statuses {
		paths = append(paths, s.Data)
	}
	for _, e := range log.Sight(ctx, history.Line{}, history.Hint{}).Epochs {
		paths = append(paths, e.Path)
	}
	for _, path := range paths {
		st, ok, err := node.ReadState(path)
		if path == "" || !ok || err != nil || st.Blobs == nil {
			continue
		}
		if filled, err := os.Stat(st.Blobs.Directory); err != nil || !os.SameFile(given, filled) {
			continue
		}
		if st.Role == node.Standby && st.Blobs.Whole {
			applied = st.Applied.Entry.Name
		}
		return path, applied
	}
	return "", applied
}
