package graph

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Name is what somebody has given for an object. In each file of a search, the first of these readings counts:
//
//  1. a path that the database has or had;
//  2. a path with the names that its folders got later, as the lists of deleted items have it;
//  3. what people have at hand: a UID, the file of a blob, an oid from a traceback, a path that begins at an oid, or
//     an address from a browser.
type Name struct {
	// Path is the reading that is searched for, and OID the object if that is not a path. Both are nil for a UID,
	// and for the file of a blob, while its object is not known.
	Path *Path
	OID  *filestorage.OID
	// Field is the field that an address downloads; "": none.
	Field string
	// Note tells how a name was read that is not the object's path; "": it is.
	Note string
	// LaterPath is the name if that is a later path than the one at which the object was found, else "".
	LaterPath string
	// Elsewhere has the paths of the items with the UID that are outside the site of the address.
	Elsewhere []string
	// Progress gets the progress of a reading that needs all items, in objects. May be nil.
	Progress func(done, total int64)

	text       string
	blob       *blobFile
	link       *link
	lineage    *lineage // of the path as it was given; nil: the name is no path
	fromOID    *lineage // of the path after its last oid; nil: it has none
	endings    []ending // all objects of the reading in the file that has it; nil: they are not known
	unread     error    // of the search for a UID
	isURL      bool
	isRelative bool // it is known to be a path with an oid, and no address
	isSettled  bool // no other reading is tried
}

// NewName returns the name of an oid, or if that is nil, of a text.
func NewName(text string, oid *filestorage.OID) *Name {
	if oid != nil {
		return &Name{OID: oid, isSettled: true}
	}
	n := &Name{text: text}
	if u, err := url.Parse(text); err == nil && IsURL(text) { // its host and its password are of no use
		n.text, n.isURL = u.EscapedPath(), true
	}
	n.Path = NewPath(n.text)
	n.lineage = newLineage(n.Path)
	n.fromOID = lineageFromOID(n.Path)
	return n
}

// IsURL reports whether a text is the address of a web page.
func IsURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

// SetPath makes the name that of a path.
func (n *Name) SetPath(path string) {
	n.Path, n.OID, n.blob, n.isSettled = NewPath(path), nil, nil, true
}

// Target returns the reading that is searched for.
func (n *Name) Target() Target {
	switch {
	case n.Path != nil:
		return n.Path
	case n.blob != nil:
		return n.blob
	case n.OID == nil: // a UID, of which an item may have the path
		return n.lineage.path
	}
	return OID(*n.OID)
}

// IsBlobFile reports whether the name is that of one content of a blob, which a later one may have replaced.
func (n *Name) IsBlobFile() bool { return n.blob != nil }

func (n *Name) String() string {
	switch {
	case n.Path != nil:
		return n.Path.String()
	case n.blob != nil:
		return "a blob with that file, of transaction " + n.blob.tid.String()
	case n.OID == nil:
		return "an item with the UID " + Typable(n.link.uid)
	}
	return fmt.Sprintf("an object with oid %#x", uint64(*n.OID))
}

// Newest is View.Newest for the first reading that a view has or had. Later calls keep to that reading.
func (n *Name) Newest(ctx context.Context, v View) (*Found, error) {
	if n.UID() != "" { // in each file, an item with that path comes first
		n.Path, n.link = n.lineage.path, nil
	}
	found, err := v.Newest(ctx, n.Target())
	if found != nil || err != nil || n.isSettled {
		n.isSettled = true
		return found, err
	}

	endings := n.lineage.search(ctx, v, unlimited)
	if n.readFromOID(v) {
		return n.Newest(ctx, v)
	}
	if len(endings) > 0 {
		return n.findByLineage(ctx, v, endings)
	}
	if n.isRelative || ctx.Err() != nil {
		return nil, ctx.Err()
	}

	if link, ok := parseLink(n.text); ok {
		n.link = &link
		return n.findByUID(ctx, v)
	}
	if n.readAsID() {
		n.lineage, n.isSettled = nil, true
		return v.Newest(ctx, n.Target())
	}
	return n.findByAddress(ctx, v)
}

// findByAddress reads the name as an address from a browser.
func (n *Name) findByAddress(ctx context.Context, v View) (*Found, error) {
	a := parseAddress(n.text)
	found, err := a.find(ctx, v, "")
	if found == nil && err == nil {
		found, err = n.findInSites(ctx, v, a)
	}
	if found != nil {
		n.Note = fmt.Sprintf("%s is read as %s", Typable(n.Path.String()), Typable(found.Path))
		n.SetPath(Typable(found.Path))
		n.Field = a.field
		n.lineage = newLineage(n.Path)
	}
	return found, err
}

// readAsID changes to the reading of a text that has an oid or the name of a blob's file, and reports whether it has.
func (n *Name) readAsID() bool {
	if b := parseBlobFile(n.text); b != nil {
		n.Path, n.blob, n.OID = nil, b, b.oid()
		return true
	}
	if oid, ok := ParseMarkedOID(n.text); ok {
		n.Path, n.OID = nil, &oid
		return true
	}
	return false
}

// findInSites looks for an address in each site: the web server in front of Zope usually hides the site's id. It
// returns nil for a plain path, which an earlier chain may have as it is, and leaves a hint then.
func (n *Name) findInSites(ctx context.Context, v View, a address) (*Found, error) {
	var all []*Found
	var paths []string
	sites := v.sites(ctx)
	for _, site := range sites {
		if found, _ := a.find(ctx, v, site); found != nil { // a damaged site only has no answer
			all, paths = append(all, found), append(paths, Typable(found.Path))
		}
	}

	switch {
	case all == nil:
		n.findNearer(ctx, v, sites, a)
		return nil, ctx.Err()
	case !n.isURL && a.isPlain:
		n.Path.inSites = paths
		return nil, nil
	case len(all) > 1:
		return nil, fault.New(fault.Usage, "%s may be %s", Typable(n.Path.String()), strings.Join(paths, " or ")).
			Remedy("give one of these paths")
	}
	return all[0], nil
}

// findNearer makes the hint of a missing path that of the site in which it leads furthest.
func (n *Name) findNearer(ctx context.Context, v View, sites []string, a address) {
	furthest := n.Path.depth + 1 // any path leads into a site
	for _, site := range sites {
		p := NewPath(site + a.path)
		if _, err := v.Locate(ctx, p); err == nil && p.depth > furthest {
			n.Path.nearer, furthest = p, p.depth
		}
	}
}

// sites returns the paths of the sites in Zope's root folder that can be read.
func (v View) sites(ctx context.Context) (paths []string) {
	w := v.Walk(ctx)
	_, top, _ := w.top()
	if top == nil || !top.IsZope {
		return nil
	}
	members, _ := v.list(ctx, top.OID, true)
	for _, m := range members {
		if x, _ := w.Object(m.OID); x.IsSite() {
			paths = append(paths, "/"+m.Path)
		}
	}
	return paths
}
