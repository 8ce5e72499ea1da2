package lostobjects

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/repository"
)

// Accept divides missing objects into those whose references are no fault, and the fresh ones. The first are those
// that an earlier drill has recorded; without a record, those that the oldest backup of the repository misses too.
func Accept(ctx context.Context, src backend.Source, earlier *repository.KnownDangling,
	missing *filestorage.Index) (accepted, fresh []filestorage.OID, err error) {
	var isKnown func(filestorage.OID) bool
	most := int64(missing.Len())
	switch {
	case most == 0:
	case earlier == nil:
		if isKnown, err = AlwaysMissing(ctx, src, missing); err != nil {
			return nil, nil, err
		}
	default: // of those that are too many to be listed, only the number is known
		most = earlier.Count
		isKnown = func(oid filestorage.OID) bool {
			i, isListed := slices.BinarySearch(earlier.OIDs, oid)
			return isListed || i == len(earlier.OIDs) && earlier.Count > int64(i)
		}
	}

	for oid := range missing.All() {
		if int64(len(accepted)) < most && isKnown(oid) {
			accepted = append(accepted, oid)
		} else {
			fresh = append(fresh, oid)
		}
	}
	return accepted, fresh, nil
}

// AlwaysMissing returns a test for those of some missing objects that the oldest full backup of a repository refers
// to and does not have.
func AlwaysMissing(ctx context.Context, src backend.Source, missing *filestorage.Index) (func(filestorage.OID) bool,
	error) {
	c, err := catalog.Read(ctx, src, catalog.Options{})
	if err != nil {
		return nil, err
	}
	if len(c.Chains) == 0 {
		return func(filestorage.OID) bool { return false }, nil
	}

	oldest := c.Chains[0].Increments[0]
	readonce.Expect(src, oldest) // a search for the whole states may follow
	return catalog.Fold(ctx, catalog.From(src, 0), oldest, dangling(missing))
}

// dangling is the visitor of those of some objects that are referred to and do not exist.
func dangling(missing *filestorage.Index) catalog.Visitor[func(filestorage.OID) bool] {
	return func(scan *filestorage.Checker) func() func(filestorage.OID) bool {
		var referred, exists filestorage.Index // sets
		var parser objects.Parser
		objects.Gather(scan, func(filestorage.Record) bool { return true },
			func(r filestorage.Record, data []byte, _ error) error {
				if _, ok := missing.Get(r.OID); ok {
					exists.Set(r.OID, int64(r.DataLen+r.Back))
				}
				_, _ = parser.Parse(data, func(to objects.Reference) { // an unreadable record refers to nothing more
					if _, ok := missing.Get(to.OID); ok && !to.Weak && to.Database == nil {
						referred.Set(to.OID, 0)
					}
				})
				return nil
			})
		isDangling := func(oid filestorage.OID) bool {
			_, isReferred := referred.Get(oid)
			size, _ := exists.Get(oid)
			return isReferred && size == 0
		}
		return func() func(filestorage.OID) bool { return isDangling }
	}
}
