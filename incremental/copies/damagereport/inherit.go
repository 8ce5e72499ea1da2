package damagereport

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// A master that is lost cannot clear the findings that it has forwarded. Its successor may have the same damage,
// because it has the same records, so they cannot end with their epoch either. They travel to that successor instead:
//
//	from a target to the repository   by a shipment, also along a cascade: PassUp, then Forward, then Drop
//	from there to its Data.fs         by a backup: Inherit
//
// There the finding holds chains in all copies, check reports it, and an examination of the objects clears it. Each
// step adds the new record before it removes the old one, so a crash leaves both, and the next run repeats the step.

// forwardedUpTo returns the findings in a record that were forwarded in an epoch up to last. The record itself shows
// only the newest one of each kind.
func forwardedUpTo(ctx context.Context, record *finding.Record, last int) (all []finding.Finding) {
	if !slices.ContainsFunc(record.All(), IsForwarded) {
		return nil
	}
	for epoch := 1; epoch <= last; epoch++ {
		ofEpoch := *record
		ofEpoch.For(ctx, finding.Master{Epoch: epoch})
		for _, f := range ofEpoch.All() {
			if IsForwarded(f) && f.Epoch == epoch {
				all = append(all, f)
			}
		}
	}
	return all
}

// Unclaimed returns the forwarded findings in the record of a master's own repository, which no shipment clears. Even
// one of the master's epoch is among them: it has come with a refill from a target.
func Unclaimed(ctx context.Context, repository *finding.Record, epoch int) []finding.Finding {
	return forwardedUpTo(ctx, repository, epoch)
}

// PassUp adds the findings of former masters, which Collect has found in a target, to the repository. It skips those
// that the master's Data.fs has inherited already, so that one examination ends them all.
func PassUp(ctx context.Context, repo backend.Dir, data string, former []finding.Finding) error {
	own := finding.Open(ctx, data, nil).All()
	for _, f := range former {
		if slices.ContainsFunc(own, func(o finding.Finding) bool { return IsForwarded(o) && o.Kind == f.Kind }) {
			continue
		}
		if err := recordOf(ctx, repo, f).Add(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// Drop removes forwarded findings from a copy, and leaves those of other epochs.
func Drop(ctx context.Context, from backend.Place, forwarded []finding.Finding) (err error) {
	for _, f := range forwarded {
		err = errors.Join(err, recordOf(ctx, from, f).Clear(ctx, f.Kind, f.Depth))
	}
	return err
}

// recordOf returns the record of a copy for the master that has forwarded a finding.
func recordOf(ctx context.Context, in backend.Place, f finding.Finding) *finding.Record {
	record := finding.Open(ctx, "", in)
	record.For(ctx, finding.Master{Epoch: f.Epoch})
	return record
}

// Inherit moves the Unclaimed findings from the repository of a master to its Data.fs. The newest increment must be of
// that master, because a prune finds Data.fs by it.
func Inherit(ctx context.Context, repo backend.Dir, by finding.Master) error {
	unclaimed := Unclaimed(ctx, finding.Open(ctx, "", repo), by.Epoch)
	for _, f := range unclaimed {
		if err := finding.Open(ctx, by.Data, nil).Add(ctx, Inherited(f, by.Data)); err != nil {
			return err
		}
	}
	return Drop(ctx, repo, unclaimed)
}

// Inherited returns a forwarded finding as one about the Data.fs of the master.
func Inherited(f finding.Finding, data string) finding.Finding {
	problem := fault.New(nil, "the database had unrepaired damage before its master or its repository was replaced, "+
		"and %s may still have it", data)
	inherited := finding.New(f.Kind, f.Depth, data, problem)
	inherited.Found = f.Found
	return inherited
}
