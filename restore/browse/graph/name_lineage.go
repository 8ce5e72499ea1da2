package graph

import (
	"cmp"
	"context"
	"fmt"

	"zodbrepl/filestorage"
)

// findByLineage returns the newest object to which the path leads through folders that were renamed or moved.
func (n *Name) findByLineage(ctx context.Context, v View, endings []ending) (*Found, error) {
	found, err := v.foundAt(ctx, endings[0], n.Progress)
	if found == nil || err != nil {
		return nil, err
	}

	typed := n.lineage.path
	n.endings = endings
	n.Note = fmt.Sprintf("%s is read as %s", Typable(typed.String()), found.name())
	if found.Path != "" {
		n.Note += ", the path that the item had then"
	}
	n.settleOn(found)
	n.LaterPath = typed.String()
	if n.Path != nil {
		n.Path.Gone = typed.Gone
	}
	return found, nil
}

// settleOn makes the name the path of an object, or its oid if it has none.
func (n *Name) settleOn(found *Found) {
	if found.Path != "" {
		n.SetPath(Typable(found.Path))
		return
	}
	oid := found.OID
	n.Path, n.OID, n.isSettled = nil, &oid, true
}

// name returns the path as it can be typed, or else the oid.
func (at Location) name() string {
	return cmp.Or(Typable(at.Path), fmt.Sprintf("oid %#x", uint64(at.OID)))
}

// IsOpen reports whether the name is a path that has not led to an object yet.
func (n *Name) IsOpen() bool { return !n.isSettled && n.Path != nil }

// Learn reads a name in a view that is later than those of the search, if it is open. Newest then finds the object
// also where it had another path.
func (n *Name) Learn(ctx context.Context, later View) {
	if !n.IsOpen() {
		return
	}
	n.lineage.search(ctx, later, unlimited)
	if n.fromOID != nil && n.fromOID != n.lineage {
		n.fromOID.search(ctx, later, unlimited)
	}
}

// Unread returns an error that may have hidden the object from a search; nil: there was none.
func (n *Name) Unread() error {
	if n.lineage == nil {
		return nil
	}
	return cmp.Or(n.lineage.unread, n.unread)
}

// Namesake is an object that a name means too.
type Namesake struct {
	OID filestorage.OID
	// LastTID is the last recovery point of the file in which the name means it.
	LastTID filestorage.TID
}

// namesakeBudget bounds the search for the namesakes of a current object, in bytes. Finding that object takes a few
// reads, and its folders may have any number of revisions.
const namesakeBudget = 8 << 20

// Namesakes returns the other objects that the name means in the view in which Newest has found one, or earlier. The
// newest comes first. Those that cannot be read are left out.
func (n *Name) Namesakes(ctx context.Context, v View, found *Found) (others []Namesake) {
	endings := n.endings
	if endings == nil && n.lineage != nil && n.link == nil {
		budget := int64(unlimited)
		if found.Removal == nil {
			budget = namesakeBudget
		}
		endings = n.lineage.search(ctx, v, budget)
	}

	for _, e := range endings {
		last, _, err := e.view.Last()
		if err == nil && (e.oid != found.OID || e.view.end > found.View.end) {
			others = append(others, Namesake{e.oid, last.TID})
		}
	}
	return others
}
