package graph

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// A container of an unknown layout has items that Members does not list. They cannot be taken for members, because a
// registry or an index refers to items in the same way. But the container must not look empty.

// Unlisted is an attribute that may hold such items.
type Unlisted struct {
	Attribute string
	isObject  bool // a path can end at it
}

// Note returns a sentence about the attribute of the container that has a path, or another name.
func (u Unlisted) Note(path string) string {
	next := "show prints their oids"
	if u.isObject && strings.HasPrefix(path, "/") {
		next = "to look there, give the path " + Typable(Join(path, u.Attribute))
	}
	return fmt.Sprintf("%s has an unknown layout: items in its attribute %s are not listed; %s", Typable(path),
		Typable(u.Attribute), next)
}

// A search asks about every item. These tables save it the reads where the layout is known.
var (
	// usualParts are attributes of many items.
	usualParts = []string{"__annotations__", "__parent__", "__provides__", "__ac_local_roles__", "__allow_groups__",
		"__error_log__", Utilities, "_catalog", "_count", "_mt_index", "_tree_list", "_md", "_dav_writelocks",
		"workflow_history", "cmf_uid", "relatedItems", "file", "image", "text", "blocks", "blocks_layout"}
	// toolPackages have the hundreds of objects that configure each site.
	toolPackages = []string{"Products.DCWorkflow.", "Products.CMFCore.", "Products.CMFEditions.", "Products.PlonePAS.",
		"Products.PluggableAuthService.", "Products.PluginRegistry.", "Products.PortalTransforms.",
		"Products.MimetypesRegistry.", "Products.ZCTextIndex.", "plone.dexterity.fti.", "plone.app.registry."}
)

// suspects returns the attributes that have references, and that members does not read.
func (x Value) suspects(isZope bool) (names []string) {
	if x.in == nil || len(x.in.references) == 0 || x.IsBTree() {
		return nil
	}
	if slices.ContainsFunc(toolPackages, func(name string) bool { return strings.HasPrefix(x.in.class, name) }) {
		return nil
	}

	var known []filestorage.OID
	var finder pickle.Finder
	for pair := range slices.Chunk(x.Items(), 2) {
		name, _ := pair[0].(string)
		if !mayRefer(pair[1]) || name == "" || slices.Contains(usualParts, name) {
			continue
		}
		for _, id := range finder.IDs(pair[1]) {
			if known == nil {
				known = x.membersAndHolders(isZope)
			}
			oid, isStrong := x.Part(id).Strong()
			_, isKnown := slices.BinarySearch(known, oid)
			if isStrong && !isKnown {
				names = append(names, name)
				break
			}
		}
	}
	return names
}

// mayRefer spares the search of the scalars and dates that most attributes are.
func mayRefer(value any) bool {
	switch v := value.(type) {
	case pickle.Persistent:
		return true
	case pickle.Tuple:
		return slices.ContainsFunc(v, func(element any) bool {
			_, isString := element.(string)
			return !isString
		})
	case *pickle.Object:
		return v.Class != "DateTime.DateTime.DateTime"
	}
	return false
}

// membersAndHolders returns the oids that members returns, and that of the object itself, in order.
func (x Value) membersAndHolders(isZope bool) []filestorage.OID {
	members, oids := x.members(!isZope)
	for _, m := range members {
		oids = append(oids, m.OID)
	}
	oids = append(oids, x.in.OID)
	slices.Sort(oids)
	return oids
}

// MayHaveUnlisted reports whether View.Unlisted needs to be asked about an item. It reads nothing.
func (x Value) MayHaveUnlisted() bool { return x.suspects(true) != nil }

// Unlisted returns the attributes of an item that lead to items which Members does not list. It ignores what it cannot
// read: the readers of the item's parts report that.
func (v View) Unlisted(ctx context.Context, oid filestorage.OID, isZope bool) (all []Unlisted) {
	w := v.Walk(ctx)
	x, _ := w.Object(oid)
	for _, name := range x.suspects(isZope) {
		held, _ := x.Item(name)
		p := probe{walk: w, container: x, isZope: isZope, seen: map[filestorage.OID]bool{0: true, oid: true}}
		if p.leadsToItem(name, held, 0) {
			_, isObject := held.Strong()
			all = append(all, Unlisted{Attribute: Text(name), isObject: isObject})
		}
	}
	return all
}

// unlistedOf is Unlisted for a value that may refer to a container.
func (v View) unlistedOf(ctx context.Context, container Value) []Unlisted {
	oid, refers := container.Strong()
	_, top, _ := v.Walk(ctx).top()
	if !refers || top == nil {
		return nil
	}
	return v.Unlisted(ctx, oid, top.IsZope)
}

// maxUnlistedNotes is how many notes UnlistedBelow returns.
const maxUnlistedNotes = 10

// UnlistedBelow returns the notes about the first containers of an unknown layout at a location, or below it.
func (v View) UnlistedBelow(ctx context.Context, at Location) (notes []string) {
	var seen filestorage.Index
	for todo := []Step{at.Step}; len(todo) > 0 && len(notes) < maxUnlistedNotes; todo = todo[1:] {
		container := todo[0]
		for _, u := range v.Unlisted(ctx, container.OID, at.IsZope) {
			notes = append(notes, u.Note(container.Path))
		}
		for m, err := range v.Members(ctx, container.OID, at.IsZope) {
			_, isSeen := seen.Get(m.OID)
			if err == nil && !isSeen && m.IsStrong() && !m.IsValue {
				seen.Set(m.OID, 1)
				todo = append(todo, Step{m.OID, Join(container.Path, m.Name)})
			}
		}
	}
	return notes
}
