package setup

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

// optInToPatches adds patches=yes to the new buckets and encrypted targets: repozo cannot read those anyway. One that
// has backups stays as it is.
func (s *setup) optInToPatches(ctx context.Context) {
	for _, db := range s.Databases {
		for i, target := range db.targets {
			db.targets[i] = s.withPatches(ctx, db, target, target.WithKey(db.Key))
		}
		db.Targets = site.Texts(db.targets)
	}
}

// withPatches is optInToPatches for one target, which keyed opens.
func (s *setup) withPatches(ctx context.Context, db *initDatabase, target, keyed site.Address) site.Address {
	if !keyed.IsBucket && keyed.Key == "" || target.WithPatches() == target || s.hasOnlyWholeFiles(ctx, db, keyed) {
		return target
	}
	s.patches = "packs are sent as patches where a URL has patches=yes; no host may have an earlier release"
	return target.WithPatches()
}

// hasOnlyWholeFiles reports whether a target is known to have backups, and no patch. The preflight reports one that
// cannot be read. A master that records its policy reads patches, and may just have had no pack yet.
func (s *setup) hasOnlyWholeFiles(ctx context.Context, db *initDatabase, target site.Address) bool {
	found := s.copies.survey(ctx, db, target)
	if found.err != nil {
		return errors.Is(found.err, worker.ErrKey) // it is in use without this key
	}
	return found.HasBackups && !found.HasPatches && !found.Site.HasPolicy
}
