package classes

import (
	"context"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
)

// The way to a part leads from its item through other parts, as the Map has them.

// maxSteps is how many objects are read of a way: half of them at each end of a longer one.
const maxSteps = 32

// gap stands for the steps of an attribute that are left out, or are not known.
const gap = "[...]"

// wayTo returns the objects after the item of one, up to that object. 0 stands for the middle of a long way.
func (l *lister) wayTo(slot graph.Slot) (way []graph.Slot) {
	if l.m.Roles[slot] == graph.Unclaimed {
		return nil
	}

	isCut := false
	for ; slot != 0 && l.m.Roles[slot] != graph.Item; slot = l.m.From[slot] {
		if len(way) == maxSteps {
			way = slices.Delete(way, maxSteps/2, maxSteps/2+1)
			isCut = true
		}
		way = append(way, slot)
	}
	if isCut {
		way = slices.Insert(way, maxSteps/2, 0)
	}
	slices.Reverse(way)
	return way
}

// readWays finds the steps of the ways to some objects. It reads an object once for all that hang on it.
func (l *lister) readWays(ctx context.Context, listed []graph.Slot) error {
	l.steps = map[graph.Slot]string{}
	l.items = map[graph.Slot]*Item{}
	wanted := map[graph.Slot]map[filestorage.OID]bool{}
	for _, slot := range listed {
		for _, step := range l.wayTo(slot) {
			from := l.m.From[step]
			if from == 0 {
				continue
			}
			if wanted[from] == nil {
				wanted[from] = map[filestorage.OID]bool{}
			}
			wanted[from][l.m.OID(step)] = true
		}
	}

	for _, from := range slices.Sorted(maps.Keys(wanted)) {
		l.readSteps(ctx, from, wanted[from])
	}
	return ctx.Err()
}

// readSteps finds the attributes in which an object refers to some others. Those of garbage are in earlier revisions.
// A record that cannot be read leaves a gap: the Map has reported it if it is a current one.
func (l *lister) readSteps(ctx context.Context, from graph.Slot, wanted map[filestorage.OID]bool) {
	isWanted := func(to graph.Reference) bool { return to.IsStrong() && wanted[to.OID] }
	oid := l.m.OID(from)
	r, _ := l.m.Load(oid)
	for r.OID == oid && r.Pos != 0 && ctx.Err() == nil {
		if r.IsRead() && slices.ContainsFunc(r.References, isWanted) {
			l.readRevision(ctx, from, r, wanted)
		}
		if len(wanted) == 0 || int64(r.Prev) >= r.Pos {
			return
		}
		r, _ = l.m.Earlier(r.Record)
	}
}

// readRevision notes the steps that one revision has, and removes them from wanted.
func (l *lister) readRevision(ctx context.Context, from graph.Slot, r graph.Record, wanted map[filestorage.OID]bool) {
	contents, err := r.Contents()
	if err == nil {
		contents.Places(func(p graph.Place) {
			if p.IsReference && p.Reference.IsStrong() && wanted[p.Reference.OID] {
				l.steps[l.m.Slot(p.Reference.OID)] = shorten(string(p.Attribute))
				delete(wanted, p.Reference.OID)
			}
		})
		l.noteItem(ctx, from, contents)
	}

	for _, to := range r.References { // no earlier revision says where this one has them
		if to.IsStrong() {
			delete(wanted, to.OID)
		}
	}
}

// versionData is the class in whose attribute "object" CMFEditions keeps the copy of an item.
const versionData = "Products.CMFEditions.ArchivistTool.ObjectData"

// noteItem remembers an object that is an item without a path: a stored copy, or a deleted one.
func (l *lister) noteItem(ctx context.Context, slot graph.Slot, c graph.Contents) {
	isUsual := l.zones[slot] != inVersions && l.zones[slot] != inIndex && l.m.Roles[slot] > graph.Garbage
	if isUsual || l.items[slot] != nil {
		return
	}

	x := c.Whole
	if c.Class == versionData {
		copied, _ := x.Item("object")
		x, _ = l.m.Walk(ctx).Follow(copied) // without it, the row only lacks the item
	}
	if uid := x.UID(); uid != "" {
		l.items[slot] = &Item{ID: x.Text("id", "__name__"), UID: uid}
	}
}

// describeWay returns the attribute of its item in which an object is, and the item without a path that it belongs to.
func (l *lister) describeWay(slot graph.Slot) (attribute string, item *Item) {
	if l.m.Roles[slot] == graph.Unclaimed {
		return "", l.items[slot]
	}

	for _, step := range l.wayTo(slot) {
		text, isKnown := l.steps[step]
		if !isKnown {
			text = gap
		}
		attribute += text

		// The parts of a stored copy may have UIDs too, whereas a deleted folder leads to items of their own.
		if l.items[step] != nil && (item == nil || l.zones[slot] != inVersions) {
			item = l.items[step]
		}
	}
	return attribute, item
}
