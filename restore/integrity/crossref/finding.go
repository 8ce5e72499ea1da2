package crossref

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// Problem returns the error about some mendable breaks into a database.
func Problem(to Database, breaks []Break) error {
	// A finding with the same text keeps its time, which limits the chains that it holds.
	first := breaks[0]
	first.Path = ""
	first.Whole = 0
	storage := cmp.Or(to.Storage, to.Name)

	return fault.New(fault.Corrupt, "%s has lost objects that other databases use, with %s; the first: %s", to.Data,
		fault.Count(len(breaks), "broken reference"), first).
		Remedy("for the command that puts them back into the database %s: %s\n"+
			"then replace each item by a copy, or set pack-gc false; otherwise the next pack removes them again",
			storage, fault.Run("repair", "--storage", storage))
}

// FindingOf returns the finding about some mendable breaks into a database.
func FindingOf(to Database, breaks []Break) finding.Finding {
	return finding.New(Kind, Depth, to.Data, Problem(to, breaks))
}

// Recorded returns the finding about the references into a database.
func Recorded(ctx context.Context, db Database) (_ finding.Finding, ok bool) {
	f, ok := db.findings(ctx).Get(Kind)
	return f, ok && f.Depth == Depth
}

// findings opens the findings of a database. A standby leaves out the repository, which may be that of its master.
func (db Database) findings(ctx context.Context) *finding.Record {
	if db.IsStandby {
		return finding.Open(ctx, db.Data, nil)
	}
	return finding.Open(ctx, db.Data, db.Repository)
}

// end clears the finding, and leaves those about the references within the database.
func end(ctx context.Context, log *slog.Logger, record *finding.Record) {
	if err := record.ClearAt(ctx, Kind, Depth); err != nil {
		log.Warn("cannot clear a finding, so check still reports it", "kind", Kind, "err", err)
	}
}
