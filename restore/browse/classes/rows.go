package classes

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// The ways in which a record names a class.
const (
	AsOwnClass  = "own-class"
	AsMarker    = "marker-interface"
	AsValue     = "value"
	AsReference = "reference"
)

// Row is one place at which a record names a class.
type Row struct {
	OID filestorage.OID `json:"oid"`
	// Path is that of the item to which the record belongs or, as garbage, has belonged; "": it is not known.
	Path string `json:"path,omitempty"`
	// Attribute is the way from that item, through its parts, to the place.
	Attribute string `json:"attribute,omitempty"`
	Class     string `json:"class"`
	NamedAs   string `json:"named_as"`
	Use       Use    `json:"use"`
	// More counts the further places at which the record names the class in the same way, and which have no row.
	More int `json:"more_count,omitempty"`
	// VersionOf is the item of a stored version.
	VersionOf *Item `json:"version_of,omitempty"`
	// Deleted is an item that is in no folder, and that the record is or belongs to.
	Deleted *Item `json:"deleted_item,omitempty"`
}

// Item is an item that has no path.
type Item struct {
	ID  string `json:"id,omitempty"`
	UID string `json:"uid,omitempty"`
}

// Limits of the rows.
const (
	// MaxRows is the number of rows after which no further record is listed.
	MaxRows = 10_000
	// maxAlike is how many rows a record gets for one class and one way to name it.
	maxAlike = 3
	// maxAttribute is the size of Row.Attribute from which its middle is left out, in bytes.
	maxAttribute = 600
)

// lister makes the rows.
type lister struct {
	name    Name
	m       *graph.Map
	zones   []zone
	problem func(error)

	steps map[graph.Slot]string // for each object on a way: its attribute in the one before
	items map[graph.Slot]*Item  // those objects on a way that are items without a path
	paths map[graph.Slot]string
}

// list returns the rows of some objects, and how many of the objects have any.
func (l *lister) list(ctx context.Context, listed []graph.Slot) (rows []Row, records int, err error) {
	l.paths = map[graph.Slot]string{}
	if err := l.readWays(ctx, listed); err != nil {
		return nil, 0, err
	}

	for _, slot := range listed {
		if len(rows) >= MaxRows || ctx.Err() != nil {
			break
		}
		some, err := l.rowsOf(ctx, slot)
		if err != nil {
			l.problem(err)
			continue
		}
		rows = append(rows, some...)
		records++
	}

	slices.SortStableFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Use, b.Use), cmp.Compare(a.Path, b.Path), cmp.Compare(a.Attribute, b.Attribute))
	})
	return rows, records, ctx.Err()
}

func (l *lister) rowsOf(ctx context.Context, slot graph.Slot) ([]Row, error) {
	r, err := l.m.Load(l.m.OID(slot))
	if err != nil {
		return nil, err
	}
	contents, err := r.Contents()
	if err != nil {
		return nil, err
	}
	rows := placesOf(l.name, contents)
	l.noteItem(ctx, slot, contents)

	use := useOf(l.m, l.zones, slot)
	path := l.pathOf(ctx, slot)
	way, item := l.describeWay(slot)
	for i := range rows {
		row := &rows[i]
		row.OID = r.OID
		row.Path = path
		row.Attribute = shorten(strings.TrimPrefix(way+row.Attribute, "."))
		row.Use = use
		if l.zones[slot] == inVersions {
			row.VersionOf = item
		} else {
			row.Deleted = item
		}
	}
	return rows, nil
}

func (l *lister) pathOf(ctx context.Context, slot graph.Slot) string {
	item := l.m.ItemOf(slot)
	path, isKnown := l.paths[item]
	if isKnown {
		return path
	}

	path, err := l.m.Path(ctx, item)
	if err != nil && ctx.Err() == nil {
		l.problem(err)
	}
	l.paths[item] = path
	return path
}

// placesOf returns the rows of a record with only what the record itself says.
func placesOf(name Name, c graph.Contents) (rows []Row) {
	type likeness struct {
		class   pickle.Global
		namedAs string
	}
	alike := map[likeness][]int{} // indexes of rows
	hasRow := map[pickle.Global]bool{}
	add := func(class pickle.Global, namedAs string, attribute []byte) {
		if !name.matches([]byte(class)) {
			return
		}
		key := likeness{class, namedAs}
		earlier := alike[key]
		switch n := len(earlier); {
		case n == maxAlike:
			rows[earlier[n-1]].More++
		case len(rows) < MaxRows:
			alike[key] = append(earlier, len(rows))
			hasRow[class] = true
			rows = append(rows, Row{Class: graph.Text(shown(string(class))), NamedAs: namedAs,
				Attribute: shorten(string(attribute))})
		}
	}

	add(c.Class, AsOwnClass, nil)
	c.Places(func(p graph.Place) { add(p.Class, namedAs(p), p.Attribute) })
	for _, class := range slices.Sorted(maps.Keys(c.Named)) {
		if !hasRow[class] { // Places has left it out
			add(class, AsValue, nil)
		}
	}
	return rows
}

func namedAs(p graph.Place) string {
	switch {
	case p.IsReference:
		return AsReference
	case p.IsMarker:
		return AsMarker
	}
	return AsValue
}

// shorten leaves out the middle of a long attribute.
func shorten(attribute string) string {
	if len(attribute) <= maxAttribute {
		return attribute
	}
	const half = maxAttribute / 2
	return strings.ToValidUTF8(attribute[:half]+gap+attribute[len(attribute)-half:], "")
}
