package browse

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
)

// thingHistory changes folders below /Plone/news. Each has a title of its own, no UID, and a tree with the next oid.
type thingHistory struct {
	*site
	parents map[oid]oid // of the current things
	titles  map[oid]string
	garbage []oid
	unused  []oid             // a pack has freed them
	want    map[string]string // for each title the user who has deleted it, "" for none
	step    int
}

func (h *thingHistory) treeOf(folder oid) fixtures.Record {
	var entries []any
	for _, id := range slices.Sorted(maps.Keys(h.parents)) {
		if h.parents[id] == folder {
			entries = append(entries, int(id), id)
		}
	}
	return smallTree(folder+1, entries...)
}

func (h *thingHistory) isWithin(id, folder oid) bool {
	return id == folder || id != news && h.isWithin(h.parents[id], folder)
}

func (h *thingHistory) create(parent oid) {
	id := free + 2*oid(h.step)
	if len(h.unused) > 0 {
		id = h.unused[0]
		h.unused = h.unused[1:]
	}
	h.parents[id] = parent
	h.titles[id] = fmt.Sprint("thing ", h.step)
	h.want[h.titles[id]] = ""
	h.commit("", item(id, "title", h.titles[id], "_tree", id+1), h.treeOf(id), h.treeOf(parent))
}

func (h *thingHistory) move(id, to oid) {
	from := h.parents[id]
	if from != to && !h.isWithin(to, id) {
		h.parents[id] = to
		h.commit("", h.treeOf(from), h.treeOf(to), item(id, "title", h.titles[id], "_tree", id+1))
	}
}

func (h *thingHistory) remove(folder oid) {
	user, from := fmt.Sprint("user ", h.step), h.parents[folder]
	all := slices.Sorted(maps.Keys(h.parents))
	for _, id := range slices.DeleteFunc(all, func(id oid) bool { return !h.isWithin(id, folder) }) {
		h.want[h.titles[id]] = user
		h.garbage = append(h.garbage, id)
		delete(h.parents, id)
	}
	h.commit(user, h.treeOf(from))
}

func (h *thingHistory) packAway() {
	var all []oid
	for _, id := range h.garbage {
		all = append(all, id, id+1)
	}
	h.collect(all...)
	h.unused = append(h.unused, h.garbage...)
	h.garbage = nil
}

func TestFindListsEachItemOfAHistoryOnceWithItsFate(t *testing.T) {
	testkit.Check(t, 40, func(r *rapid.T) {
		h := &thingHistory{site: newSite(t), parents: map[oid]oid{}, titles: map[oid]string{},
			want: map[string]string{}}
		for h.step = range 24 {
			folders := append([]oid{news}, slices.Sorted(maps.Keys(h.parents))...)
			one, other := rapid.SampledFrom(folders).Draw(r, "one"), rapid.SampledFrom(folders).Draw(r, "other")
			switch action := rapid.SampledFrom([]string{"move", "create", "remove", "create"}).Draw(r, "action"); {
			case h.step%9 == 8:
				h.packAway()
			case action == "create" || one == news:
				h.create(other)
			case action == "move":
				h.move(one, other)
			default:
				h.remove(one)
			}
		}

		_, m := h.find("thing", "/")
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
