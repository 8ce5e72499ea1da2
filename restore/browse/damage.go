package browse

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Damage is what a check has found.
type Damage struct {
	OIDs []filestorage.OID
	Pos  int64 // of a damaged header in the Data.fs; 0: none
}

// maxDamaged is how many objects Damage.Add keeps.
const maxDamaged = 1000

// Add notes damaged objects.
func (d *Damage) Add(oids ...filestorage.OID) {
	for _, oid := range oids {
		if len(d.OIDs) < maxDamaged && !slices.Contains(d.OIDs, oid) {
			d.OIDs = append(d.OIDs, oid)
		}
	}
}

// Places returns the places of those damaged objects that have a path, by the Data.fs of the request, however damaged
// that is, or else by the newest chain. It reads every current record.
func Places(ctx context.Context, r Request, d Damage) (places []Place, err error) {
	if r.Data == "" {
		err = r.Each(ctx, func(f *timeline.File) (more bool, err error) {
			places, err = d.placesIn(ctx, r, f.View)
			return false, err
		})
		return places, err
	}
	f, closer, err := filestorage.Open(r.Data)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	end, err := f.Size()
	if committed, failed := f.LastCommit(ctx); failed == nil && committed.Tail != filestorage.TailDamaged {
		end = committed.End
	}
	index, check := &filestorage.Index{}, filestorage.NewChecker(r.Data, filestorage.MagicSize)
	for _, oid := range d.OIDs { // a missing object has a place too
		index.Set(oid, 0)
	}
	check.OnDamage = func(*filestorage.CorruptError) error { return nil }
	check.OnRecord = func(rec filestorage.Record, _ []byte) error {
		if index.Set(rec.OID, rec.Pos); rec.Pos == d.Pos || int64(rec.TxnPos) == d.Pos {
			d.Add(rec.OID)
		}
		return nil
	}
	if err := cmp.Or(err, r.Feed(ctx, f, check, end)); err != nil || d.OIDs == nil {
		return nil, err
	}
	return d.placesIn(ctx, r, graph.NewView(f, index, end))
}

func (d Damage) placesIn(ctx context.Context, r Request, v graph.View) (places []Place, _ error) {
	v.MaxExpanded = maxExpanded
	m, err := v.Map(ctx, graph.MapOptions{Progress: r.Count})
	hasNoItem := func(oid filestorage.OID) bool { return m.ItemOf(m.Slot(oid)) == 0 }
	if err == nil && slices.ContainsFunc(d.OIDs, hasNoItem) {
		err = m.ClaimGarbage(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, oid := range slices.Sorted(slices.Values(d.OIDs)) {
		if p, err := placeOf(ctx, m, oid); err == nil && p.Path != "" {
			places = append(places, p)
		}
	}
	return places, ctx.Err()
}
