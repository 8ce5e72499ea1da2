package graph

import (
	"context"

	"zodbrepl/filestorage"
)

// mapAnyIndex is Map also for an index from a file. It trusts such an index unless an object is missing or cannot be
// read; then it calls options again, for a Map with a new index.
func (v View) mapAnyIndex(ctx context.Context, options func() MapOptions) (*Map, error) {
	reindex := v.Reindex
	v.Reindex = nil // the index must not change under a Map
	o := options()

	hasMissing := false
	shared := o.Shared
	o.Shared = func(s, listed Slot) {
		hasMissing = hasMissing || listed == 0
		if shared != nil {
			shared(s, listed)
		}
	}
	m, err := v.Map(ctx, o)
	if reindex == nil || err == nil && !hasMissing && !m.HasUnread {
		v.Reindex = reindex
		return m, err
	}

	index, err := reindex()
	if err != nil {
		return nil, err
	}
	v.index = index
	return v.mapAnyIndex(ctx, options)
}

// locate returns an object at its path if it is an item that has one, and else as its oid is found.
func (m *Map) locate(ctx context.Context, oid filestorage.OID) (*Found, error) {
	path, err := m.Path(ctx, m.Slot(oid))
	if err == nil && path != "" {
		found, _ := m.Locate(ctx, QuietPath(Typable(path))) // the oid is a way around damage on the path
		if found != nil && found.OID == oid {
			return found, nil
		}
	}
	return m.Locate(ctx, OID(oid))
}

// foundAt returns an ending as a search from this view finds it: with the path that it had then.
func (v View) foundAt(ctx context.Context, e ending, progress func(done, total int64)) (*Found, error) {
	m, err := e.view.mapAnyIndex(ctx, func() MapOptions { return MapOptions{NoParts: true, Progress: progress} })
	if err != nil {
		return nil, err
	}
	found, err := m.locate(ctx, e.oid)
	if found == nil || err != nil || e.view.end == v.end {
		return found, err
	}

	removal, err := v.file.TransactionAt(e.view.end)
	if err != nil {
		return nil, err
	}
	found.Removal = &removal
	return found, nil
}
