package classes

import (
	"bytes"
	"fmt"
	"slices"

	"zodbrepl/restore/browse/graph"
)

// Use says what keeps a record in the database.
type Use uint8

// The uses, in the order of a result.
const (
	Content      Use = iota // also the data of a tool or a utility
	Registration            // a component registry, its tables, and the utilities in them
	Version                 // the storage of CMFEditions
	Garbage                 // no references lead to it from the root
	Unknown                 // garbage, unless an object that cannot be read leads to it
)

var useNames = []string{"content", "registration", "version", "garbage", "unknown"}

func (u Use) String() string { return useNames[u] }

// MarshalText returns the name of the use.
func (u Use) MarshalText() ([]byte, error) { return []byte(u.String()), nil }

// UnmarshalText is the reverse of MarshalText.
func (u *Use) UnmarshalText(text []byte) error {
	i := slices.Index(useNames, string(text))
	if i < 0 {
		return fmt.Errorf("unknown use %q", text)
	}
	*u = Use(i)
	return nil
}

// kind is what an object is by its own record.
type kind uint8

const (
	ordinary   kind = iota
	collection      // a BTree, a persistent mapping or a persistent list
	registry        // of components, or of their adapters or utilities
	catalog
	versionStorage
)

func kindOf(r graph.Record) kind {
	is := func(module, name string) bool {
		return string(r.Class.Name) == name && string(r.Class.Module) == module
	}
	switch {
	case r.HasGenericClass():
		return collection
	case is("Products.CMFEditions.ZVCStorageTool", "ZVCStorageTool"),
		is("Products.ZopeVersionControl.ZopeRepository", "ZopeRepository"):
		return versionStorage
	case is("Products.ZCatalog.Catalog", "Catalog"):
		return catalog
	case isRegistry(r):
		return registry
	}
	return ordinary
}

// registryEndings end the names of the registries of zope.component and of their subclasses.
var registryEndings = [][]byte{[]byte("Components"), []byte("Registry"), []byte("SiteManager")}

// isRegistry reports whether an object has such a name, and the attributes of a registry.
func isRegistry(r graph.Record) bool {
	endsName := func(ending []byte) bool { return bytes.HasSuffix(r.Class.Name, ending) }
	if !slices.ContainsFunc(registryEndings, endsName) {
		return false
	}

	contents, _ := r.Contents() // a record with too many values is no registry
	has := func(attribute string) bool {
		_, ok := contents.Whole.Item(attribute)
		return ok
	}
	return has("_utility_registrations") || has("_adapters") && has("_subscribers")
}

// The turns in which objects claim the parts to which they lead. The first two are those of the items below the path.
const (
	turnOfOutside = iota + 2 // the other items
	turnOfIndexes            // registries and catalogs, which refer to the parts of many items
	turnOfVersions
)

// turn is MapOptions.Turn.
func (s *Search) turn(m *graph.Map, slot graph.Slot) int {
	if s.within != nil && s.isInside == nil {
		s.isInside = m.Below(m.Slot(s.within.OID))
	}

	switch {
	case s.kinds[slot] == versionStorage:
		return turnOfVersions
	case s.kinds[slot] == registry || s.kinds[slot] == catalog:
		return turnOfIndexes
	case s.within != nil && m.Roles[slot] != graph.Part && !s.isInside[slot]:
		return turnOfOutside
	}
	return 0
}

// zone is what an object is by the way to it.
type zone uint8

const (
	inContent  zone = iota
	inRegistry      // a registry, or one of its tables
	asUtility       // what those tables refer to
	inIndex         // the data of a utility or a catalog, which no content leads to
	inVersions
)

// zones returns the zone of each object.
func (s *Search) zones(m *graph.Map) []zone {
	zones := make([]zone, len(m.From))
	for _, slot := range m.Order {
		zones[slot] = zoneOf(s.kinds[slot], zones[m.From[slot]], m.Roles[slot] == graph.Item)
	}
	return zones
}

// zoneOf returns the zone of an object that hangs on one of the zone above.
func zoneOf(k kind, above zone, isItem bool) zone {
	switch {
	case k == versionStorage || above == inVersions:
		return inVersions
	case k == registry || above == inRegistry && k == collection:
		return inRegistry
	case above == inRegistry:
		return asUtility
	case k == catalog || above != inContent && !isItem:
		return inIndex
	}
	return inContent
}

func useOf(m *graph.Map, zones []zone, slot graph.Slot) Use {
	switch zone := zones[slot]; {
	case m.Roles[slot] <= graph.Garbage && m.HasUnread:
		return Unknown
	case m.Roles[slot] <= graph.Garbage:
		return Garbage
	case zone == inVersions:
		return Version
	case zone == inRegistry || zone == asUtility:
		return Registration
	}
	return Content
}
