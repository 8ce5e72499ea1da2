package search

import (
	"slices"
	"strings"
)

// Action is what a request appears to do. The description is only a hint: showing the form delete_confirmation commits
// a transaction with the same description as the deletion.
type Action int

// The actions.
const (
	Changes      Action = iota // anything but a deletion
	Deletes                    // the object at the path
	DeletesBelow               // objects below the path, which the description does not name
)

// Request is what the description of a transaction shows of the request that has committed it.
type Request struct {
	Action Action
	Path   string // of the object; "": it is Zope's root, or not known
}

// RequestOf parses a description. Zope begins it with the physical path of the published view or method, without "@@"
// or "++add++", and adds "/__call__" for some views. The notes of the application follow on lines of their own.
//
//	/Plone/news/delete_confirmation        Plone's form
//	/Plone/news/object_delete/__call__     the same without the form
//	/Plone/fc-delete/__call__              Plone's folder contents
//	/Plone/manage_delObjects               the ZMI
//	/Plone/news/DELETE                     WebDAV
//	/Plone/news/DELETE_application_json_   plone.restapi; with a name after it, another service
func RequestOf(description string) (r Request) {
	line, _, _ := strings.Cut(description, "\n")
	if line = strings.TrimSuffix(line, "/__call__"); !strings.HasPrefix(line, "/") {
		return r
	}
	names := strings.Split(line, "/")
	view := slices.IndexFunc(names, func(name string) bool {
		return strings.HasPrefix(name, "@@") || strings.HasPrefix(name, "++")
	})
	if view < 0 {
		view = len(names) - 1
	}
	r.Path = strings.Join(names[:view], "/")
	switch strings.TrimPrefix(names[view], "@@") {
	case "delete_confirmation", "object_delete", "DELETE", "DELETE_application_json_":
		r.Action = Deletes
	case "fc-delete", "manage_delObjects", "folder_delete":
		r.Action = DeletesBelow
	}
	return r
}
