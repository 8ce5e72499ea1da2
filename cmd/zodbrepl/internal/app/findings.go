package app

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// RecordDamage makes a finding of the damage that a command has met in a repository, and reports whether it has.
// verify records its own.
func RecordDamage(ctx context.Context, c *Common, log *slog.Logger, err error) (isRecorded bool) {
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
		return false
	}
	known := []site.Address{c.DB.From, c.DB.Repository}
	if !slices.ContainsFunc(known, where.Is) {
		known = c.DB.Fallbacks(ctx, ShortPatience).Addresses()
	}
	place, failed := c.OpenBriefly(ctx, where.Among(known...), nil, log) // with the options of its URL
	if failed != nil {
		log.Warn("cannot record a finding, so check does not report it", "err", failed)
		return false
	}
	defer place.Close()
	found := finding.New(finding.DamagedRepository, finding.Thorough, place.String(), damage)
	record := finding.Open(ctx, "", place)
	record.Keep(ctx, log, found.WithExtent(extentOf(err, damage)))
	stored, _ := record.Get(finding.DamagedRepository)
	return stored.Depth == finding.Thorough
}

// extentOf returns the files of the damage at which a command has ended with err.
func extentOf(err, damage error) extent.Extent {
	if files, ok := extent.In(err); ok {
		return files.Partial()
	}
	if p, ok := errors.AsType[repository.Problem](err); ok {
		return extent.Of(extent.CheckFor(p), p.File).Partial()
	}
	return extent.Extent{Unnamed: extent.CheckFor(damage)}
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
