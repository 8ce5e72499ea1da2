package references

import (
	"context"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore/integrity/crossref"
)

// isOfOwnRepository reports whether the repository of pruned is the own one of a configured database.
func isOfOwnRepository(pruned site.Database) bool {
	owner := pruned.Owner().Configured
	return owner.Data != "" && owner.Repository.Is(pruned.Repository)
}

// Recheck clears the finding about broken references if they are repaired, so that it holds no chain.
func Recheck(ctx context.Context, pruned site.Database, log *slog.Logger) {
	if !isOfOwnRepository(pruned) {
		return
	}
	data := pruned.Owner().Configured.Data
	own := crossref.Database{Data: data}
	if repo := backend.Dir(pruned.Repository.Local()); repo != "" {
		own.Repository = repo
	}
	if _, ok := crossref.Recorded(ctx, own); !ok {
		return
	}

	all := Databases(ctx, pruned.Site, data)
	if db, ok := DatabaseAt(all, data); ok {
		_, _ = crossref.NewExaminer(all).Recheck(ctx, log, db.Name) // verify reports an error
	}
}

// verifiedWithin is the time in which the weekly verify finds what a pack has removed.
const verifiedWithin = 8 * 24 * time.Hour

// Veto objects to a removal if other databases refer to objects that a pack has removed. It examines that
// only if the policy may remove a chain before the weekly verify has.
func Veto(ctx context.Context, pruned site.Database, keep retention.Keep, log *slog.Logger) error {
	now := time.Now()
	if now.Sub(keep.Within.Before(now)) >= verifiedWithin || !isOfOwnRepository(pruned) {
		return nil
	}
	data := pruned.Owner().Configured.Data
	if n := len(siteOf(pruned.Site, data)); n < 2 || n > FewDatabases {
		return nil
	}

	all := Databases(ctx, pruned.Site, data)
	db, ok := DatabaseAt(all, data)
	if !ok {
		return nil
	}
	report := crossref.NewExaminer(all).Examine(ctx, log, db.Name)
	if len(report.Mendable) == 0 { // a database that cannot be read must not let the disk of another one fill up
		return nil
	}

	found, isRecorded := crossref.Recorded(ctx, db)
	if !isRecorded {
		found = crossref.FindingOf(db, report.Mendable)
	}
	return &holds.Objection{Cause: holds.OfFinding(holds.Damage, found), Err: crossref.Problem(db, report.Mendable)}
}
