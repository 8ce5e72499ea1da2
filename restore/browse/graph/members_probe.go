package graph

import (
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// maxProbed is how many records a probe reads. It goes depth first, to reach a leaf soon.
const maxProbed = 32

// probe searches one attribute of a container for an item.
type probe struct {
	walk      *Walk
	container Value
	isZope    bool
	seen      map[filestorage.OID]bool
}

// leadsToItem follows the value of a key through collections, and through one helper object of the container.
func (p *probe) leadsToItem(key any, value Value, depth int) bool {
	oid, refers := value.Strong()
	if !refers {
		return p.hasItem(value, depth)
	}
	if p.seen[oid] || len(p.seen) > maxProbed {
		return false
	}
	p.seen[oid] = true

	x, err := p.walk.Object(oid)
	if err != nil || p.isOfAnother(x) {
		return false
	}
	if isGeneric(x.Class()) {
		return p.isCounted(x) || p.hasItem(x, depth)
	}
	if p.isItem(key, x, depth) {
		return depth == 0 || !p.isListed(x)
	}
	return depth == 0 && x.Text("portal_type") == "" && p.hasItem(x, depth)
}

// hasItem searches the references within a value.
func (p *probe) hasItem(x Value, depth int) bool {
	keys := map[pickle.Persistent]any{}
	addKeys := func(items []any) {
		for pair := range slices.Chunk(items, 2) {
			id, refers := pair[1].(pickle.Persistent)
			if refers {
				keys[id] = pair[0]
			}
		}
	}
	inBucket, _ := x.branch()
	addKeys(inBucket)

	var ids []pickle.Persistent
	new(pickle.Finder).Walk(x.V, func(v any) (looksInside bool) {
		switch v := v.(type) {
		case pickle.Persistent:
			ids = append(ids, v)
		case *pickle.Object:
			addKeys(v.Items)
		}
		return true
	})

	return slices.ContainsFunc(ids, func(id pickle.Persistent) bool {
		_, isStrong := x.Part(id).Strong()
		return isStrong && p.leadsToItem(keys[id], x.Part(id), depth+1)
	})
}

func (p *probe) isOfAnother(x Value) bool {
	parent, _ := x.Item("__parent__")
	oid, hasParent := parent.Strong()
	return hasParent && (!p.seen[oid] || oid == 0 && p.container.in.OID != 0)
}

// isCounted reports whether a collection may be what a container without known holders counts. That also holds once it
// has lost its last item.
func (p *probe) isCounted(collection Value) bool {
	_, hasCount := p.container.Item("_count")
	_, holders := p.container.members(false)
	_, isMapping := collection.Mapping()
	return hasCount && holders == nil && (isMapping || collection.IsBTree())
}

// isItem reports whether an object is content, or is stored under its own id as a folder does that.
func (p *probe) isItem(key any, x Value, depth int) bool {
	name, _ := nameOf(key)
	isNamed := name != "" && name == x.Text("id", "__name__")
	isContent := x.Text("portal_type") != "" || x.Text(uidAttributes...) != ""
	if isContent {
		return isNamed || depth > 0 // else the attribute is a link
	}

	_, hasOwner := x.Item("_owner")
	_, hasRoles := x.Item("__ac_local_roles__")
	return isNamed && depth > 0 && (hasOwner || hasRoles || !p.isZope)
}

// isListed reports whether an item is a member of the container, so that the attribute is only an index.
func (p *probe) isListed(item Value) bool {
	child, _, _ := p.walk.child(p.container, []any{item.Text("id", "__name__")})
	oid, refers := child.Strong()
	return refers && oid == item.in.OID
}
