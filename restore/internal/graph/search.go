package graph

import (
	"context"
	"maps"
	"slices"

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
	at, err := t.locate(&walk{View: v, ctx: ctx})
	if at == nil || err != nil {
		return nil, err
	}
	return &Found{Location: *at, View: v}, nil
}

// Newest returns a target in the newest view up to this one that has it, nil if none since the last pack has.
//
// A view in which the target is missing proves the same of all views back to the newest record that was read. So the
// cost follows the changes of the objects on the path, and not the length of the history.
func (v View) Newest(ctx context.Context, t Target) (*Found, error) {
	var removal *filestorage.Transaction
	for {
		w := &walk{View: v, ctx: ctx}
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

// Removed returns the objects that are children of a container in an earlier view, and no longer in this one. It
// looks at the location and everything in it, but not into the objects that it returns. One that has only moved to
// another of these containers is not removed.
func (v View) Removed(ctx context.Context, since *Found) (removed []Location, err error) {
	type container struct {
		Step
		parent *container
	}
	var seen filestorage.Index
	var left []*container
	arrived := map[filestorage.OID]bool{}
	for todo := []*container{{Step: since.Step}}; len(todo) > 0; todo = todo[1:] {
		c := todo[0]
		todo[0] = nil
		after, err := v.list(ctx, c.OID, since.IsZope)
		if err != nil {
			return nil, err
		}
		before, err := since.View.list(ctx, c.OID, since.IsZope)
		if err != nil {
			return nil, err
		}
		stays := map[filestorage.OID]bool{}
		for _, child := range after {
			stays[child.OID] = true
		}
		for _, child := range before {
			next := &container{Step{child.OID, join(c.Path, child.Path)}, c}
			if _, again := seen.Get(child.OID); !stays[child.OID] {
				left = append(left, next)
			} else if !again {
				seen.Set(child.OID, 1)
				todo = append(todo, next)
			}
		}
		for _, child := range before {
			delete(stays, child.OID)
		}
		maps.Copy(arrived, stays)
	}
	for _, c := range left {
		if _, elsewhere := seen.Get(c.OID); arrived[c.OID] || elsewhere {
			continue
		}
		at := Location{Step: c.Step, IsZope: since.IsZope}
		for p := c.parent; p != nil; p = p.parent {
			at.Parents = append(at.Parents, p.Step)
		}
		slices.Reverse(at.Parents)
		at.Parents = slices.Concat(since.Parents, at.Parents)
		removed = append(removed, at)
	}
	return removed, nil
}

// list returns the children of an object, each with its name in the place of a path.
func (v View) list(ctx context.Context, oid filestorage.OID, isZope bool) (children []Step, err error) {
	w := &walk{View: v, ctx: ctx}
	each := func(name string, child value) {
		r, _ := child.reference()
		children = append(children, Step{r.OID, name})
	}
	if isZope {
		err = w.contents(referenceTo(oid), each)
	} else {
		err = w.children(referenceTo(oid), each)
	}
	return children, err
}
