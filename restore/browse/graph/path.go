package graph

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/xrash/smetrics"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Step is an object on the way from the root to another.
type Step struct {
	OID  filestorage.OID
	Path string // "" for the root of a database that has an Application
}

// Location is where an object is.
type Location struct {
	Step
	// Parents are the objects that contain it, the root first.
	Parents []Step
	// IsZope reports that the root has an Application.
	IsZope bool
}

// A Target is what a search looks for.
type Target interface {
	// locate returns nil if the view of the walk does not have the object.
	locate(*Walk) (*Location, error)
}

// top returns the object at which paths begin, and its location. The location is nil if the database has no root.
func (w *Walk) top() (Value, *Location, error) {
	root, err := w.node(0)
	if err != nil || !root.exists {
		return Value{}, nil, err
	}
	application, _, err := w.child(root.whole(), []any{"Application"})
	if r, ok := application.Reference(); ok && r.IsStrong() {
		return application, &Location{Step{r.OID, "/"}, []Step{{}}, true}, err
	}
	return referenceTo(0), &Location{Step: Step{Path: "/"}}, err
}

// Path is a Target. It remembers how near its searches came.
type Path struct {
	names     []string
	spellings [][]any
	origin    *filestorage.OID // at which the names begin; nil: at the top
	inSites   []string         // the paths that it has within sites
	nearer    *Path            // the same within a site, if that leads further

	// Reached is the longest beginning of the path that any view had, and Class its class, "" if it is not persistent.
	Reached, Class string
	// Gone is the outermost container on the path that the first view did not have; "": it had all of them.
	Gone string
	// Holder is the object in whose record the path has led to a value that is not persistent; "": it never has.
	Holder string
	// Dangling is a missing object to which a name of the path has referred; nil: none has.
	Dangling *filestorage.OID

	depth    int // of Reached
	nearest  []nearName
	listed   int        // names that were compared
	unlisted []Unlisted // of Reached
}

type nearName struct {
	name       string
	similarity float64
}

const (
	nearestNames = 8
	// comparedNames ends the comparison of a missing name with the children in ever earlier views.
	comparedNames = 200_000
)

// NewPath returns the target of names between slashes.
func NewPath(path string) *Path {
	p := &Path{names: splitPath(path), depth: -1}
	for _, name := range p.names {
		keys := spellings(name)
		if raw := withoutEscapes(name); raw != name {
			keys = append(keys, spellings(raw)...)
		}
		p.spellings = append(p.spellings, keys)
	}
	return p
}

// printedByte matches the escape with which a message shows a byte that a terminal must not get.
var printedByte = lazyPattern(`\\x[0-9a-f]{2}`)

// withoutEscapes returns a name that was copied from a message as it is stored.
func withoutEscapes(name string) string {
	if !strings.Contains(name, `\x`) {
		return name
	}
	return printedByte().ReplaceAllStringFunc(name, func(escape string) string {
		b, _ := hex.DecodeString(escape[2:]) // the pattern has checked it
		return string(b)
	})
}

// QuietPath is NewPath for a search whose failure needs no explanation.
func QuietPath(path string) *Path {
	p := NewPath(path)
	p.depth = len(p.names)
	return p
}

func (p *Path) String() string {
	path := "/" + strings.Join(p.names, "/")
	if p.origin == nil {
		return path
	}
	return strings.TrimSuffix(fmt.Sprintf("oid %#x%s", uint64(*p.origin), path), "/")
}

// Nearest returns the children of Reached whose names are most like the missing one, the best first.
func (p *Path) Nearest() (names []string) {
	for _, n := range p.nearest {
		names = append(names, n.name)
	}
	return names
}

// MountPoint is the class of an object that stands for one of another database.
const MountPoint = "Products.ZODBMountPoint.MountedObject.MountedObject"

// Hint returns the end of a sentence about how far the path leads. p may be nil.
func (p *Path) Hint() string {
	if p == nil || p.Reached == "" {
		return ""
	}
	names := p.Nearest()
	for i, name := range names {
		names[i] = strconv.Quote(name)
	}
	switch {
	case p.inSites != nil:
		return ", but it has " + strings.Join(p.inSites, " and ")
	case p.Dangling != nil:
		return fmt.Sprintf("; the path leads to oid %#x, which is missing", uint64(*p.Dangling))
	case p.nearer != nil:
		return p.nearer.Hint()
	case p.Class == MountPoint:
		return fmt.Sprintf("; %s is a mount point, whose objects are in another database", p.Reached)
	case p.unlisted != nil:
		return "; " + p.unlisted[0].Note(p.Reached)
	case len(names) == 0:
		return fmt.Sprintf("; %s has no children", p.Reached)
	}
	return fmt.Sprintf("; the nearest names in %s are %s", p.Reached, strings.Join(names, ", "))
}

// Typable returns a path that NewPath reads as the same one, without the characters that a terminal does not show.
func Typable(path string) string {
	names := strings.Split(path, "/")
	for i, name := range names {
		if strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) ||
			name != strings.TrimSpace(name) {
			names[i] = url.PathEscape(strings.ReplaceAll(name, "%2F", "/"))
		}
	}
	return strings.Join(names, "/")
}

// Join returns the path of a child.
func Join(path, name string) string { return strings.TrimSuffix(path, "/") + "/" + name }

// begin is Walk.top for the object at which the names begin.
func (p *Path) begin(w *Walk) (Value, *Location, error) {
	if p.origin == nil {
		return w.top()
	}
	at, err := OID(*p.origin).locate(w)
	if at != nil {
		at.Path = fmt.Sprintf("oid %#x", uint64(at.OID))
	}
	return referenceTo(*p.origin), at, err
}

func (p *Path) locate(w *Walk) (*Location, error) {
	x, at, err := p.begin(w)
	if at == nil || err != nil {
		return nil, err
	}
	for i, keys := range p.spellings {
		child, key, err := w.child(x, keys)
		if err != nil {
			return nil, err
		}
		exists, err := w.exists(child, Join(at.Path, p.names[i]))
		if err != nil {
			return nil, err
		}
		if oid, refers := child.Strong(); refers && !exists {
			p.Dangling = &oid
		}
		if !exists {
			return nil, p.missed(w.ctx, w.View, x, at.Path, i)
		}
		if _, ok := x.Reference(); ok {
			at.Parents = append(at.Parents, at.Step)
		}
		name, _ := nameOf(key)
		r, _ := child.Reference()
		x, at.Step = child, Step{r.OID, Join(at.Path, name)}
	}
	if _, ok := x.Reference(); !ok {
		p.Holder = cmp.Or(p.Holder, at.Parents[len(at.Parents)-1].Path)
		return nil, nil // an earlier view may have an object there
	}
	if p.origin != nil { // its path from the top is not known
		at.Path = ""
	}
	return at, nil
}

// exists reports whether there is a child, and the object to which it refers.
func (w *Walk) exists(child Value, path string) (bool, error) {
	r, ok := child.Reference()
	if !ok {
		return child.in != nil, nil
	}
	if r.Foreign {
		return false, fault.New(nil, "%s is in another database, with oid %s", path, r.OID).
			Remedy("read it from that database, with --oid %s", r.OID)
	}
	n, err := w.node(r.OID)
	return err == nil && n.exists, err
}

// missed records that a container does not have the name at a depth. It reads by a walk of its own, because a change
// of the other children does not change the result.
func (p *Path) missed(ctx context.Context, v View, container Value, path string, depth int) error {
	if p.depth < 0 && depth < len(p.names)-1 {
		p.Gone = Join(path, p.names[depth])
	}
	if depth > p.depth {
		p.depth, p.Reached, p.Class, p.nearest, p.listed = depth, path, "", nil, 0
		p.unlisted = v.unlistedOf(ctx, container)
	}
	if depth < p.depth || p.listed >= comparedNames {
		return nil
	}
	w := &Walk{View: v, ctx: ctx}
	if r, ok := container.Reference(); ok {
		n, err := w.node(r.OID)
		if err != nil {
			return err
		}
		p.Class = n.class
	}
	want := strings.ToLower(p.names[depth])
	p.listed += 100                                        // for the records that are read
	_ = w.children(container, func(name string, _ Value) { // a damaged sibling only shortens the list
		p.listed++
		if name[0] == '_' && want[0] != '_' || slices.Contains(p.Nearest(), name) {
			return
		}
		p.nearest = append(p.nearest, nearName{name, smetrics.JaroWinkler(want, strings.ToLower(name), 0.7, 4)})
		slices.SortStableFunc(p.nearest, func(a, b nearName) int { return cmp.Compare(b.similarity, a.similarity) })
		p.nearest = p.nearest[:min(len(p.nearest), nearestNames)]
	})
	return ctx.Err()
}

// OID is a Target. Its path is not known, so its parents are the objects that usually are: the root, the Application,
// the folders in it, and its own __parent__.
type OID filestorage.OID

func (o OID) locate(w *Walk) (*Location, error) {
	n, err := w.node(filestorage.OID(o))
	if err != nil || !n.exists {
		return nil, err
	}
	at := &Location{Step: Step{OID: n.OID}}
	_, top, err := w.top()
	if top == nil || err != nil || n.OID == 0 {
		return at, w.ctx.Err() // an oid is the way to an object where the root is damaged
	}
	at.IsZope, at.Parents = top.IsZope, append(top.Parents, top.Step)
	if top.IsZope && n.OID != top.OID {
		members, _ := w.list(w.ctx, top.OID, true)
		for _, m := range members {
			at.Parents = append(at.Parents, Step{m.OID, Join("/", m.Path)})
		}
	}
	parent, _ := n.whole().Item("__parent__")
	if r, ok := parent.Reference(); ok && r.IsStrong() {
		at.Parents = append(at.Parents, Step{OID: r.OID})
	}
	at.Parents = slices.DeleteFunc(at.Parents, func(s Step) bool { return s.OID == n.OID })
	return at, w.ctx.Err()
}
