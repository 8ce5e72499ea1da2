package graph

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"zodbrepl/filestorage"
)

// Removed returns the objects that are members of a container in an earlier view, and no longer in this one. It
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
			next := &container{Step{child.OID, Join(c.Path, child.Path)}, c}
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

// list returns the members that have their path in an object, each with its name in the place of that path. After an
// error it returns those that it has read.
func (v View) list(ctx context.Context, oid filestorage.OID, isZope bool) (members []Step, _ error) {
	for m, err := range v.Members(ctx, oid, isZope) {
		if err != nil {
			return members, err
		}
		if v.Contains(ctx, oid, m, isZope) {
			members = append(members, Step{m.OID, cmp.Or(m.Name, fmt.Sprintf("oid-%x", uint64(m.OID)))})
		}
	}
	return members, nil
}

// MovedTo returns the path to which the removal has moved the object, or one of its containers; "" if there is none.
// It searches all containers, but only if that transaction has written a reference to what it took away.
func (f *Found) MovedTo(ctx context.Context) (string, error) {
	after := View{f.View.store, f.Removal.End()}
	for _, step := range append(slices.Clone(f.Parents), f.Step) {
		if !strings.HasPrefix(step.Path, "/") {
			continue
		}
		there, err := after.Locate(ctx, QuietPath(step.Path))
		if err != nil {
			return "", err
		}
		if there != nil && there.OID == step.OID {
			continue
		}
		if refers, err := after.writesReference(*f.Removal, step.OID); !refers || err != nil {
			return "", err
		}
		path, err := after.pathOf(ctx, step.OID)
		if path != "" {
			path += strings.TrimPrefix(f.Path, step.Path)
		}
		return path, err
	}
	return "", nil
}

// writesReference reports whether the last transaction of the view has written another object that refers to one.
func (v View) writesReference(t filestorage.Transaction, oid filestorage.OID) (bool, error) {
	for written, err := range t.Records() {
		if err != nil {
			return false, err
		}
		r, err := v.load(written.OID, written.Pos)
		if err != nil {
			return false, err
		}
		if written.OID != oid && slices.Contains(r.References, Reference{OID: oid}) {
			return true, nil
		}
	}
	return false, nil
}

// pathOf returns a shortest path of an object through containers, "" if it has none.
func (v View) pathOf(ctx context.Context, oid filestorage.OID) (string, error) {
	_, top, err := (&Walk{View: v, ctx: ctx}).top()
	if top == nil || err != nil {
		return "", err
	}
	var seen filestorage.Index
	for todo := []Step{top.Step}; len(todo) > 0; todo = todo[1:] {
		children, err := v.list(ctx, todo[0].OID, top.IsZope)
		if err != nil {
			return "", err
		}
		for _, child := range children {
			if child.Path = Join(todo[0].Path, child.Path); child.OID == oid {
				return child.Path, nil
			}
			if _, again := seen.Get(child.OID); !again {
				seen.Set(child.OID, 1)
				todo = append(todo, child)
			}
		}
	}
	return "", nil
}
