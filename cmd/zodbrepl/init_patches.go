package main

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// optInToPatches adds patches=yes to the new buckets and encrypted targets: repozo cannot read those anyway. One that
// has backups stays as it is.
func (s *setup) optInToPatches(ctx context.Context) {
	for _, db := range s.Databases {
		for i, target := range db.targets {
			if keyed := target.WithKey(db.Key); (keyed.IsBucket || keyed.Key != "") && !hasOnlyWholeFiles(ctx, keyed) {
				db.targets[i] = target.WithPatches()
			}
		}
		db.Targets = site.Texts(db.targets)
	}
}

// hasOnlyWholeFiles reports whether a target is known to have backups, and no patch. The preflight reports one that
// cannot be read.
func hasOnlyWholeFiles(ctx context.Context, target site.Address) bool {
	place, err := transport.OpenWith(target.String(), transport.Options{Timeout: shortPatience, MayBegin: true})
	if err != nil {
		return false
	}
	defer place.Close()
	c, err := catalog.Open(ctx, place)
	if err != nil {
		return errors.Is(err, fault.Usage) // it is in use without this key
	}
	return len(c.Stored) > 0 && len(catalog.BasesOf(c.Past)) == 0
}
