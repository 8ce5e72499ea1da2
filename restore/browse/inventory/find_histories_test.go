package inventory_test

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	. "zodbrepl/restore/browse/browsetest"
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
	for _, id := range h.byTitle() {
		if h.parents[id] == folder {
			entries = append(entries, h.titles[id], id)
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

// thingStep is an action on two of the current things, which are counted round.
type thingStep struct {
	action     string
	one, other int
}

func drawSteps(r *rapid.T) []thingStep {
	steps := make([]thingStep, 24)
	for i := range steps {
		steps[i].action = rapid.SampledFrom([]string{"move", "create", "remove", "create", "move"}).Draw(r, "action")
		steps[i].one = rapid.IntRange(0, 99).Draw(r, "one")
		steps[i].other = rapid.IntRange(0, 99).Draw(r, "other")
	}
	return steps
}

func playThings(t *testing.T, steps []thingStep, packs bool) *thingHistory {
	h := &thingHistory{Site: NewSite(t), parents: map[OID]OID{}, titles: map[OID]string{}, want: map[string]string{}}
	for i, step := range steps {
		h.step = i
		folders := append([]OID{News}, h.byTitle()...)
		one, other := folders[step.one%len(folders)], folders[step.other%len(folders)]
		switch {
		case i%7 == 6 && packs:
			h.packAway()
		case i%7 == 6:
		case step.action == "create" || one == News:
			h.create(other)
		case step.action == "move":
			h.move(one, other)
		default:
			h.remove(one)
		}
	}
	return h
}

// byTitle returns the current things in an order that does not depend on their oids.
func (h *thingHistory) byTitle() []OID {
	return slices.SortedFunc(maps.Keys(h.parents), func(a, b OID) int { return cmp.Compare(h.titles[a], h.titles[b]) })
}

func (h *thingHistory) pathOf(id OID) string {
	if id == News {
		return "/Plone/news"
	}
	return h.pathOf(h.parents[id]) + "/" + h.titles[id]
}

// nameOf returns the path of a deleted thing, or only its name if its folder is gone: any path of that folder will do.
func (h *thingHistory) nameOf(deleted string) string {
	for _, id := range append(h.byTitle(), News) {
		if h.pathOf(id) == path.Dir(deleted) {
			return deleted
		}
	}
	return path.Base(deleted)
}

// deletedBelow returns the rows of Find and of Removed for the things that were deleted in a folder, not moved.
func (h *thingHistory) deletedBelow(folder string) (rows []string) {
	_, m := findText(h.Site, "thing", folder)
	require.NoError(h.T, m.Err())
	for _, item := range m.Items {
		if item.Removal != nil && item.Removal.User != "" {
			rows = append(rows, fmt.Sprint("find ", h.nameOf(item.Path), " ", item.Removal.User))
		}
	}

	_, l := h.Removed(folder)
	for _, r := range l.Removed {
		if r.By.User != "" {
			rows = append(rows, fmt.Sprint("ls ", h.nameOf(r.Path), " ", r.By.User))
		}
	}
	return rows
}

// Below a folder, the chains may add deletions in a folder that was there at the time.
func TestPacksHideNoDeletionAndChangeNoPath(t *testing.T) {
	testkit.Check(t, 25, func(r *rapid.T) {
		steps := drawSteps(r)
		packed, whole := playThings(t, steps, true), playThings(t, steps, false)

		require.ElementsMatch(r, whole.deletedBelow("/"), packed.deletedBelow("/"))
		for id := range whole.parents {
			folder := whole.pathOf(id)
			if want := whole.deletedBelow(folder); want != nil {
				require.Subset(r, packed.deletedBelow(folder), want, folder)
			}
		}
	})
}

func TestAFolderKeepsItsDeletionsWhenItIsMovedAfterAPack(t *testing.T) {
	const archive, contract, staff = Free, Free + 2, Free + 6
	h := playThings(t, []thingStep{{"create", 0, 0}, {"create", 0, 1}, {"remove", 2, 0}, {"create", 0, 0}}, true)
	h.packAway()
	h.move(archive, staff)
	h.packAway()

	deleted := h.pathOf(archive) + "/" + h.titles[contract]
	for _, folder := range []string{"/", h.pathOf(staff)} {
		require.Equal(t, []string{"find " + deleted + " user 2", "ls " + deleted + " user 2"},
			h.deletedBelow(folder))
	}
}

func TestFindListsEachItemOfAHistoryOnceWithItsFate(t *testing.T) {
	testkit.Check(t, 40, func(r *rapid.T) {
		h := playThings(t, drawSteps(r), true)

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
