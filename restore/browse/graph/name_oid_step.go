package graph

import (
	"slices"
	"strings"

	"zodbrepl/filestorage"
)

// parseOIDStep returns the oid of a name such as oid-2a, which stands for a member without a name.
func parseOIDStep(name string) (_ filestorage.OID, ok bool) {
	if !strings.HasPrefix(name, "oid") {
		return 0, false
	}
	return ParseMarkedOID(name)
}

// lineageFromOID returns the lineage of the part of a path that begins at its last oid, nil if it has none.
func lineageFromOID(p *Path) *lineage {
	for i, name := range slices.Backward(p.names) {
		if oid, ok := parseOIDStep(name); ok {
			rest := NewPath(strings.Join(p.names[i+1:], "/"))
			rest.origin = &oid
			return newLineage(rest)
		}
	}
	return nil
}

// readFromOID changes to the reading of a path that begins at its last oid, and reports whether it has. It does not if
// the names before the oid lead to folders that have not had that object since a pack: ZODB may have used the oid
// again, and an earlier chain has the object that is meant. The first file of a search decides.
func (n *Name) readFromOID(v View) bool {
	if n.fromOID == nil || n.isRelative {
		return false
	}
	n.isRelative = true

	depth := len(n.lineage.path.names) - len(n.fromOID.path.names)
	if n.lineage.reaches(1) && !n.lineage.reaches(depth) && v.isPacked() {
		return false
	}
	n.lineage = n.fromOID
	n.Path = n.lineage.path
	return true
}

// isPacked reports whether the file is known to begin with a packed transaction.
func (v View) isPacked() bool {
	first, err := v.file.TransactionAt(filestorage.MagicSize)
	return err == nil && first.Status == filestorage.StatusPacked
}

// visitUnnamed visits a member of a waypoint in the last view in which its key could not be a part of a path.
func (s *lineageSearch) visitUnnamed(v View, from waypoint, oid filestorage.OID) {
	for {
		last, ok := s.lastMembership(v, from.oid, oid)
		if !ok {
			return
		}
		if last.Name == "" {
			s.visit(last.View, waypoint{oid, from.depth + 1})
			return
		}

		before, err := last.View.Newest(s.ctx, absence{memberOf{from.oid, last.Member}})
		if s.fails(err) || before == nil || before.View.end == v.end {
			return
		}
		v = before.View
	}
}

// lastMembership returns an object as a member of a container, in the last view that has it there.
func (s *lineageSearch) lastMembership(v View, container, oid filestorage.OID) (_ Former, ok bool) {
	isWanted := func(m Member) bool { return m.OID == oid && m.IsStrong() && !m.IsValue }
	for m, err := range v.Members(s.ctx, container, s.isZope) {
		if !s.fails(err) && isWanted(m) {
			return Former{Member: m, View: v}, true
		}
	}
	for m, err := range v.FormerMembers(s.ctx, container, s.isZope, 0) {
		if !s.fails(err) && isWanted(m.Member) {
			return m, true
		}
	}
	return Former{}, false
}

// absence is a Target: a container while it does not have a member under its key.
type absence struct{ memberOf }

func (t absence) locate(w *Walk) (*Location, error) {
	container, err := w.node(t.container)
	if err != nil || !container.exists {
		return nil, err
	}
	at, err := t.memberOf.locate(w)
	if at != nil || err != nil {
		return nil, err
	}
	return &Location{}, nil
}
