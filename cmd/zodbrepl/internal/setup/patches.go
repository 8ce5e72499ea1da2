package setup

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/transport"
)

// optInToPatches adds patches=yes to the new buckets and encrypted targets: repozo cannot read those anyway. One that
// has backups stays as it is.
func (s *setup) optInToPatches(ctx context.Context) {
	for _, db := range s.Databases {
		for i, target := range db.targets {
			db.targets[i] = s.withPatches(ctx, target, target.WithKey(db.Key))
		}
		db.Targets = site.Texts(db.targets)
	}
}

// withPatches is optInToPatches for one target, which keyed opens.
func (s *setup) withPatches(ctx context.Context, target, keyed site.Address) site.Address {
	if !keyed.IsBucket && keyed.Key == "" || target.WithPatches() == target || hasOnlyWholeFiles(ctx, keyed) {
		return target
	}
	s.patches = "packs are sent as patches where a URL has patches=yes; no host may have an earlier release"
	return target.WithPatches()
}

// hasOnlyWholeFiles reports whether a target is known to have backups, and no patch. The preflight reports one that
// cannot be read.
func hasOnlyWholeFiles(ctx context.Context, target site.Address) bool {
	c, err := catalogOfTarget(ctx, target)
	if err != nil {
		return errors.Is(err, fault.Usage) // it is in use without this key
	}
	return len(c.Stored) > 0 && len(catalog.BasesOf(c.Past)) == 0
}

// catalogOfTarget returns what a target has. Its files cannot be read through the result.
func catalogOfTarget(ctx context.Context, target site.Address) (*catalog.Catalog, error) {
	place, err := transport.OpenWith(target.String(), transport.Options{Timeout: app.ShortPatience, MayBegin: true})
	if err != nil {
		return nil, errors.New(fault.Line(err)) // of no kind: it says nothing about the target's content
	}
	defer place.Close()
	return catalog.Open(ctx, place)
}
