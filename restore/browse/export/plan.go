package export

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse/graph"
)

// plan is the contents of an export. It takes about 24 bytes for each object.
type plan struct {
	view graph.View
	// order has the objects breadth first, in the order of their references, with those that are missing.
	order      []filestorage.OID
	referrer   filestorage.Index // of each object, the oid of the first that refers to it
	blobs      []blob.ID         // in their order
	size       int64             // of the file, without the content of blobs
	lastChange int64             // the position of the transaction of the newest record
	// outside has the objects that are not exported with CutParents, and cuts the records that refer to them.
	outside *outside
	cuts    map[filestorage.OID]cutRecord
}

// makePlan follows the references from an object. It refuses one that leads to a container, unless WithParents or
// CutParents is set.
func (e *exporter) makePlan(ctx context.Context, found *graph.Found) (*plan, error) {
	p := &plan{view: found.View, order: []filestorage.OID{found.OID}, size: int64(len(magic) + len(endMark))}
	p.referrer.Set(found.OID, int64(found.OID))
	if e.CutParents {
		var err error
		if p.outside, err = findOutside(ctx, found); err != nil {
			return nil, err
		}
	}
	var unimportable, missing filestorage.OID // an example of each
	for i := 0; i < len(p.order); i++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		oid := p.order[i]
		r, err := p.view.Load(oid)
		if err != nil {
			return nil, err
		}
		if !r.Exists {
			e.res.MissingObjects, missing = e.res.MissingObjects+1, oid
			continue
		}
		if r, err = e.cut(ctx, p, r); err != nil {
			return nil, err
		}
		if i == 0 {
			e.res.Class = r.Class.String()
		}
		e.res.Objects, p.lastChange = e.res.Objects+1, max(p.lastChange, int64(r.TxnPos))
		if p.size += headerSize + r.Size; r.Class.IsBlob() {
			p.blobs, p.size = append(p.blobs, blob.ID{OID: oid, TID: r.TID}), p.size+blobHeaderSize
		}
		for _, to := range r.References {
			if !to.IsStrong() {
				e.res.Unimportable, unimportable = e.res.Unimportable+1, oid
			} else if _, seen := p.referrer.Get(to.OID); !seen {
				p.referrer.Set(to.OID, int64(oid))
				p.order = append(p.order, to.OID)
			}
		}
	}
	if err := e.checkParents(p, found); err != nil {
		return nil, err
	}
	if n := e.res.MissingObjects; n > 0 {
		e.Log.Warn("the export refers to objects that the database did not have; after the import they are still "+
			"missing", "objects", n, "oid", missing)
	}
	if e.res.Unimportable > 0 {
		e.unimportable = fault.New(nil, "ZODB cannot import this export: oid %#x has a weak reference, or one to "+
			"another database", uint64(unimportable)).
			Remedy("recover a copy of the database, and copy the content from there")
	}
	return p, nil
}

// checkParents reports the outermost container of the object that its references lead to.
func (e *exporter) checkParents(p *plan, found *graph.Found) error {
	i := slices.IndexFunc(found.Parents, func(s graph.Step) bool {
		_, reached := p.referrer.Get(s.OID)
		return reached && s.OID != found.OID
	})
	if i < 0 {
		return nil
	}
	parent := found.Parents[i]
	name := cmp.Or(parent.Path, "its __parent__")
	if parent.OID == 0 {
		name = "the root of the database"
	}
	what := fmt.Sprintf("references lead from the object to %s, so the export has all that is in there: %s, %s "+
		"and %s", name, fault.Count(e.res.Objects, "object"), units.Bytes(p.size), fault.Count(len(p.blobs), "blob"))
	if e.WithParents {
		e.Tell(what)
		return nil
	}
	return fault.New(nil, "%s; the references: %s", what, p.wayTo(parent.OID)).
		Remedy("to export the object alone, without those references, add --cut-parents\n" +
			"to write this export, whose import would duplicate all those objects, add --with-parents")
}

// wayTo returns the shortest references from the exported object to another, by the classes and oids of the first
// few.
func (p *plan) wayTo(oid filestorage.OID) string {
	way := []filestorage.OID{oid}
	for oid != p.order[0] {
		from, _ := p.referrer.Get(oid)
		oid = filestorage.OID(from)
		way = append(way, oid)
	}
	slices.Reverse(way)
	var steps []string
	for _, oid := range way[:min(len(way), 8)] {
		r, _ := p.view.Load(oid) // it was read a moment ago
		steps = append(steps, fmt.Sprintf("%s (%#x)", r.Class, uint64(oid)))
	}
	if len(way) > len(steps) {
		steps = append(steps, "...")
	}
	return strings.Join(steps, " -> ")
}
