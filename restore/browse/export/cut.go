package export

import (
	"cmp"
	"context"
	"io"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/browse/graph"
)

// Cut says what to set after the import of an export with CutParents.
type Cut struct {
	Count      int64          `json:"reference_count"`
	References []CutReference `json:"cut_references"` // the first ones
}

// listedCuts is how many references a Cut lists.
const listedCuts = 1000

// CutReference is a reference that has become None. An attribute __bases__ has become empty.
type CutReference struct {
	From      Object `json:"referrer"`
	Attribute string `json:"attribute,omitempty"` // that has it; "": the state has no attributes
	To        Object `json:"referent"`
}

// Object is an object of the exported moment.
type Object struct {
	OID   filestorage.OID `json:"oid"`
	Class string          `json:"class,omitempty"`
	// Path is its own, or with IsPart that of the item to which it belongs.
	Path   string `json:"path,omitempty"`
	IsPart bool   `json:"is_part,omitempty"`
}

// outside decides which references are cut: those to an object that belongs elsewhere, and from which references lead
// to a container. Any other object is exported as without the cut, also one that two items share.
type outside struct {
	*graph.Map
	isInside, leads, isSeen []bool
}

func findOutside(ctx context.Context, found *graph.Found) (*outside, error) {
	m, err := found.View.Map(ctx, graph.MapOptions{Within: &found.Location})
	if err != nil {
		return nil, err
	}
	o := &outside{m, m.Below(m.Slot(found.OID)), make([]bool, len(m.From)), make([]bool, len(m.From))}
	for _, parent := range found.Parents {
		o.leads[m.Slot(parent.OID)] = parent.OID != found.OID
	}
	return o, nil
}

// examine settles whether an object leads to a container.
func (o *outside) examine(ctx context.Context, oid filestorage.OID) error {
	first := o.Slot(oid)
	var todo []graph.Slot
	add := func(s graph.Slot) {
		if s == 0 || o.isInside[s] {
			return
		}
		if o.leads[first] = o.leads[first] || o.leads[s]; !o.isSeen[s] {
			o.isSeen[s], todo = true, append(todo, s)
		}
	}
	add(first)
	for i := 0; i < len(todo) && !o.leads[first]; i++ {
		r, err := o.Load(o.OID(todo[i]))
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for _, to := range r.References {
			if to.IsStrong() {
				add(o.Slot(to.OID))
			}
		}
	}
	for _, s := range todo { // a search in vain has shown the same of all that it has seen
		o.isSeen[s] = !o.leads[first]
	}
	return nil
}

func (o *outside) isCut(to graph.Reference) bool { return to.IsStrong() && o.leads[o.Slot(to.OID)] }

func (o *outside) object(ctx context.Context, oid filestorage.OID) (Object, error) {
	path, err := o.Path(ctx, o.Slot(oid))
	r, _ := o.Load(oid) // the class may be missing
	return Object{oid, r.Class.String(), path, o.Roles[o.Slot(oid)] != graph.Item}, err
}

// cutRecord is how a record changes.
type cutRecord struct {
	size int64
	last string // opcodes
}

// noBases sets __bases__ of a state to (): a component registry cannot be loaded with None among them.
const noBases = "U\x09__bases__)s"

// cut returns a record with the size and the references that it has in the export.
func (e *exporter) cut(ctx context.Context, p *plan, r graph.Record) (_ graph.Record, err error) {
	if p.outside == nil {
		return r, nil
	}
	var c cutRecord
	var attributes map[pickle.Persistent]string
	for i, to := range r.References {
		if to.IsStrong() {
			err = cmp.Or(err, p.outside.examine(ctx, to.OID))
		}
		if err != nil || !p.outside.isCut(to) {
			continue
		}
		if attributes == nil {
			attributes, err = attributesOf(p.view.Walk(ctx), r.OID)
		}
		attribute := attributes[pickle.Persistent(i)]
		if attribute == "__bases__" {
			c.last = noBases
		}
		if e.res.Cut == nil {
			e.res.Cut, p.cuts = &Cut{}, map[filestorage.OID]cutRecord{}
		}
		if e.res.Cut.Count++; e.res.Cut.Count <= listedCuts {
			from, err1 := p.outside.object(ctx, r.OID)
			target, err2 := p.outside.object(ctx, to.OID)
			e.res.Cut.References = append(e.res.Cut.References, CutReference{from, attribute, target})
			err = cmp.Or(err, err1, err2)
		}
	}
	if err == nil {
		r, err = p.view.Load(r.OID) // other records were read since
	}
	if err == nil && attributes != nil {
		c.size, err = p.writeCut(io.Discard, r, c)
		p.cuts[r.OID], r.Size, r.References = c, c.size, slices.DeleteFunc(r.References, p.outside.isCut)
	}
	return r, err
}

// attributesOf returns the attribute that has each reference of an object.
func attributesOf(w *graph.Walk, oid filestorage.OID) (map[pickle.Persistent]string, error) {
	attributes := map[pickle.Persistent]string{}
	x, err := w.Object(oid)
	if state, ok := x.V.(*pickle.Object); ok && state.Class == "dict" {
		var finder pickle.Finder
		for pair := range slices.Chunk(state.Items, 2) {
			for _, id := range finder.IDs(pair[1]) {
				if attributes[id], _ = pair[0].(string); pair[1] != id && pair[0] != "__bases__" {
					attributes[id] += "[...]"
				}
			}
		}
	}
	return attributes, err
}

func (p *plan) writeCut(w io.Writer, r graph.Record, c cutRecord) (int64, error) {
	in, err := r.Open()
	if err != nil {
		return 0, err
	}
	out := &streams.Sink{W: w}
	err = pickle.Cut(out, in, 2, func(id pickle.Persistent) bool {
		return int(id) < len(r.References) && p.outside.isCut(r.References[id])
	}, c.last)
	return out.N, err
}
