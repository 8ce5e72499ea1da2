package inventory_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/fixtures"
	. "zodbrepl/internal/browse/browsetest"
	"zodbrepl/internal/testing/testkit"
)

// thingHistory changes folders below /Plone/news. Each has a title of its own, no UID, and a tree with the next oid.
type thingHistory struct {
	*Site
	parents map[OID]OID // of the current things
	titles  map[OID]string
	garbage []OID
	unused  []OID             // a pack has freed them
	want    map[string]string // for each title the user who has deleted it, "" for none
	step    int
}

func (h *thingHistory) treeOf(folder OID) fixtures.Record {
	var entries []any
	for _, id := range slices.Sorted(maps.Keys(h.parents)) {
		if h.parents[id] == folder {
			entries = append(entries, int(id), id)
		}
	}
	return SmallTree(folder+1, entries...)
}

func (h *thingHistory) isWithin(id, folder OID) bool {
	return id == folder || id != News && h.isWithin(h.parents[id], folder)
}

func (h *thingHistory) create(parent OID) {
	id := Free + 2*OID(h.step)
	if len(h.unused) > 0 {
		id = h.unused[0]
		h.unused = h.unused[1:]
	}
	h.parents[id] = parent
	h.titles[id] = fmt.Sprint("thing ", h.step)
	h.want[h.titles[id]] = ""
	h.Store("", Item(id, "title", h.titles[id], "_tree", id+1), h.treeOf(id), h.treeOf(parent))
}

func (h *thingHistory) move(id, to OID) {
	from := h.parents[id]
	if from != to && !h.isWithin(to, id) {
		h.parents[id] = to
		h.Store("", h.treeOf(from), h.treeOf(to), Item(id, "title", h.titles[id], "_tree", id+1))
	}
}

func (h *thingHistory) remove(folder OID) {
	user, from := fmt.Sprint("user ", h.step), h.parents[folder]
	all := slices.Sorted(maps.Keys(h.parents))
	for _, id := range slices.DeleteFunc(all, func(id OID) bool { return !h.isWithin(id, folder) }) {
		h.want[h.titles[id]] = user
		h.garbage = append(h.garbage, id)
		delete(h.parents, id)
	}
	h.Store(user, h.treeOf(from))
}

func (h *thingHistory) packAway() {
	var all []OID
	for _, id := range h.garbage {
		all = append(all, id, id+1)
	}
	h.Collect(all...)
	h.unused = append(h.unused, h.garbage...)
	h.garbage = nil
}

func TestFindListsEachItemOfAHistoryOnceWithItsFate(t *testing.T) {
	testkit.Check(t, 40, func(r *rapid.T) {
		h := &thingHistory{Site: NewSite(t), parents: map[OID]OID{}, titles: map[OID]string{},
			want: map[string]string{}}
		for h.step = range 24 {
			folders := append([]OID{News}, slices.Sorted(maps.Keys(h.parents))...)
			one, other := rapid.SampledFrom(folders).Draw(r, "one"), rapid.SampledFrom(folders).Draw(r, "other")
			switch action := rapid.SampledFrom([]string{"move", "create", "remove", "create"}).Draw(r, "action"); {
			case h.step%9 == 8:
				h.packAway()
			case action == "create" || one == News:
				h.create(other)
			case action == "move":
				h.move(one, other)
			default:
				h.remove(one)
			}
		}

		_, m := findText(h.Site, "thing", "/")
		require.NoError(r, m.Err())
		got := map[string]string{}
		for _, item := range m.Items {
			require.NotContains(r, got, item.Title)
			got[item.Title] = ""
			if item.IsDeleted {
				require.NotNil(r, item.Removal, item.Title)
				got[item.Title] = item.Removal.User
			}
		}
		require.Equal(r, h.want, got)
	})
}
