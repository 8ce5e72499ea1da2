package zeo

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"zodbrepl/filestorage"
)

const (
	// maxChanges is the most objects that a client learns of when it connects. Beyond it, a new cache is cheaper.
	maxChanges = 1_000_000
	// maxDistinct is how many of them are remembered, and so are listed once. A repeated one does no harm.
	maxDistinct = 10_000
)

// errStale is the reason for which a client must drop its cache.
var errStale = errors.New("the changes since the client's transaction are not known")

// getInvalidations returns the last transaction, and the objects that were changed after the one that the client's
// cache has. It returns None if the storage does not have that one, because of a pack or a rejoin.
func (c *client) getInvalidations(ctx context.Context, _ any, args tuple) (any, error) {
	ids, err := idsIn(args, 1)
	if err != nil {
		return nil, err
	}
	v, _ := c.storage.view()
	oids, err := listOf(changesSince(ctx, v, filestorage.TID(ids[0])))
	if err == errStale {
		return nil, nil
	}
	return tuple{v.last, oids}, err
}

// changesSince iterates over the objects that were changed after a transaction.
func changesSince(ctx context.Context, v shown, known filestorage.TID) iter.Seq2[any, error] {
	return func(yield func(any, error) bool) {
		seen, count := map[filestorage.OID]bool{}, 0
		for t, err := range v.file.Backwards(v.end) {
			switch err = cmp.Or(err, ctx.Err()); {
			case err != nil:
				yield(nil, err)
				return
			case t.TID == known:
				return
			case t.TID < known:
				yield(nil, errStale)
				return
			case t.Status == filestorage.StatusUndone: // FileStorage skips its records
				continue
			}
			for r, err := range t.Records() {
				if err == nil && seen[r.OID] {
					continue
				}
				if count++; count <= maxDistinct {
					seen[r.OID] = true
				} else if count > maxChanges {
					err = errStale
				}
				if !yield(r.OID, err) || err != nil {
					return
				}
			}
		}
		yield(nil, errStale)
	}
}
