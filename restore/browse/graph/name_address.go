package graph

import (
	"context"
	"slices"
	"strings"
)

// address is a path as a browser shows it, or as Zope notes it in a transaction.
type address struct {
	path    string // of the object
	view    string // a last name that was taken for a view, although an item may have it; "": none
	field   string
	isPlain bool // it is only the path
}

var (
	// markedView matches the names that no item can have: views, namespaces, and the services of the REST API.
	markedView = lazyPattern(`^(@|\+\+|[A-Z]+_application_json_)`)
	// downloads are the views whose next name is a field.
	downloads = []string{"@@download", "@@display-file", "@@images", "at_download"}

	usualViews = strings.Fields("view edit folder_contents delete_confirmation object_delete historyview " +
		"image_view_fullscreen at_download manage manage_main manage_workspace")
	voltoViews = []string{"contents", "sharing"}
)

func parseAddress(text string) address {
	path := text
	if end := strings.IndexAny(text, "?#"); end >= 0 {
		path = text[:end]
	}
	names := splitPath(path)
	all := len(names)
	names = slices.DeleteFunc(names, func(name string) bool { return name == "++api++" || name == "__call__" })

	var a address
	for i, name := range names {
		name = unescaped(name)
		isLast := i == len(names)-1 || name == "at_download"
		if isLast && (slices.Contains(usualViews, name) || slices.Contains(voltoViews, name)) {
			a.view = name
		} else if !markedView().MatchString(name) {
			continue
		}
		if i+1 < len(names) && slices.Contains(downloads, name) {
			a.field, _, _ = strings.Cut(names[i+1], "-") // a scale has its width after the field
		}
		names = names[:i]
		break
	}
	a.path, a.isPlain = "/"+strings.Join(names, "/"), path == text && len(names) == all
	return a
}

// find returns the object of the address within a site, or with "" within the root folder; nil if there is none.
func (a address) find(ctx context.Context, v View, site string) (*Found, error) {
	if a.isPlain && site == "" { // the caller has tried that
		return nil, nil
	}
	found, err := v.Newest(ctx, QuietPath(site+a.path))
	if found == nil || a.view == "" {
		return found, err
	}

	x, err := found.View.Walk(ctx).Object(found.OID)
	if err != nil || x.mayHaveHad(a.view) {
		return nil, err
	}
	return found, nil
}

// mayHaveHad reports whether an object may have had a member with the name of a view, before a pack. Plone refuses the
// names of its views.
func (x Value) mayHaveHad(view string) bool {
	_, isOfVolto := x.Item("blocks_layout")
	isOfPlone := x.Text("portal_type", "_plone.uuid") != ""
	return x.IsContainer() && !isOfVolto && !(isOfPlone && slices.Contains(usualViews, view))
}
