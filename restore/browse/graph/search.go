package graph

import (
	"context"

	"zodbrepl/filestorage"
)

// Found is an object in a view.
type Found struct {
	Location
	View View
	// Removal is the transaction after the view, which removed the object; nil: the search began with this view.
	Removal *filestorage.Transaction
}

// Locate returns a target in this view, nil if it is not there.
func (v View) Locate(ctx context.Context, t Target) (*Found, error) {
	at, err := t.locate(&Walk{View: v, ctx: ctx})
	if at == nil || err != nil {
		return nil, err
	}
	return &Found{Location: *at, View: v}, nil
}

// Leads reports whether a path is known to lead to an object.
func (v View) Leads(ctx context.Context, path string, oid filestorage.OID) bool {
	found, _ := v.Locate(ctx, QuietPath(path))
	return found != nil && found.OID == oid
}

// Newest returns a target in the newest view up to this one that has it, nil if none since the last pack has.
//
// A view in which the target is missing proves the same of all views back to the newest record that was read. So the
// cost follows the changes of the objects on the path, and not the length of the history.
func (v View) Newest(ctx context.Context, t Target) (*Found, error) {
	var removal *filestorage.Transaction
	for {
		w := &Walk{View: v, ctx: ctx}
		at, err := t.locate(w)
		switch {
		case err != nil:
			return nil, err
		case at != nil:
			return &Found{*at, v, removal}, nil
		case w.newest.Pos == 0:
			return nil, nil
		}
		change, err := v.file.TransactionAt(int64(w.newest.TxnPos))
		if err != nil {
			return nil, err
		}
		var ok bool
		if v, ok = v.Before(change); !ok {
			return nil, nil
		}
		removal = &change
	}
}

// Predecessor returns the last other object that had the same path since the last pack, nil if there is none.
func (f *Found) Predecessor(ctx context.Context) (*Found, error) {
	if f.Path == "" {
		return nil, nil
	}
	return f.View.Newest(ctx, otherThan{QuietPath(f.Path), f.OID})
}

type otherThan struct {
	Target
	oid filestorage.OID
}

func (t otherThan) locate(w *Walk) (*Location, error) {
	at, err := t.Target.locate(w)
	if at != nil && at.OID == t.oid {
		return nil, nil
	}
	return at, err
}
