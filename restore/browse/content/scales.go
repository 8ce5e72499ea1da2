package content

import (
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// A scale is a smaller copy that the site has made of an image. An image that is not known to be one is an upload.

var ploneScales = annotation("plone.scale")

// holdsScales reports whether an attribute has the scales of Plone, of a tile, or of an Archetypes image in a blob.
func holdsScales(attribute string) bool {
	return attribute == ploneScales || attribute == "__blob_scales" ||
		strings.HasPrefix(attribute, annotations+"[plone.tiles.scale.")
}

// scaleSet recognizes the scales in any other attribute, by the dict in which plone.scale describes each.
type scaleSet struct {
	objects map[filestorage.OID]bool
	values  map[*pickle.Object]bool
}

// note adds the image of a value that describes a scale.
func (s *scaleSet) note(x graph.Value) {
	for _, key := range []string{"uid", "key", "width", "height", "data"} {
		_, ok := x.Item(key)
		if !ok {
			return
		}
	}
	if s.objects == nil {
		s.objects = map[filestorage.OID]bool{}
		s.values = map[*pickle.Object]bool{}
	}

	image, _ := x.Item("data")
	oid, refers := image.Strong()
	value, isValue := image.V.(*pickle.Object)
	if refers {
		s.objects[oid] = true
	} else if isValue {
		s.values[value] = true
	}
}

// has reports whether a value is an image that note has added. isState: it is the whole state of its record.
func (s *scaleSet) has(x graph.Value, isState bool) bool {
	if isState {
		return s.objects[x.Record().OID]
	}
	value, _ := x.V.(*pickle.Object)
	return s.values[value]
}

// archetypesSizes are the scales that Archetypes makes by default.
var archetypesSizes = []string{"large", "preview", "mini", "thumb", "tile", "icon", "listing"}

// setScalesAside takes the scales out of the files. Archetypes stores them beside the image, as the fields FIELD_SIZE.
func (it *Item) setScalesAside() {
	if len(it.Files) < 2 || it.Text("_at_uid") == "" {
		return
	}

	all := it.Files
	it.Files = nil
	for _, f := range all {
		if slices.ContainsFunc(all, f.isScaleOf) {
			it.spare = append(it.spare, f)
		} else {
			it.Files = append(it.Files, f)
		}
	}
}

func (f File) isScaleOf(original File) bool {
	size, hasPrefix := strings.CutPrefix(f.Field, original.Field+"_")
	if !hasPrefix || !f.IsImage() || !original.IsImage() {
		return false
	}
	hasNoOwnName := f.Name == "" || f.Name == original.Name
	return strings.HasSuffix(f.class, ".ImageScale") || hasNoOwnName && slices.Contains(archetypesSizes, size)
}
