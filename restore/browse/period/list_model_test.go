package period

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
)

// editedItem is an item of an editedSite. It stores neither its name nor its folder.
type editedItem struct {
	oid      OID // its parts have the next ones
	folder   int // an index of editedState.items
	name     string
	isFolder bool
	isGone   bool
	// fields has a value for each attribute. The title may return to an earlier one.
	fields map[string]int
}

// The distances from the oid of an editedItem to those of its parts.
const (
	treeOfItem OID = iota + 1
	textOfItem
	fileOfItem
	blobOfItem
	notesOfItem
	tileOfItem
	oidsOfItem
)

const tile = "__annotations__[plone.tiles.data.a]"

// editedState is the site after a transaction, which has done one thing to one item.
type editedState struct {
	items  []editedItem // the first is Zope's root folder
	tid    filestorage.TID
	user   string
	action string
	item   int
}

// editedSite makes a random history, and knows by itself what each period of it has changed.
type editedSite struct {
	*Site
	rng       *rand.Rand
	states    []editedState
	next      OID
	reusable  []OID
	collected map[int]bool
}

func newEditedSite(s *Site, seed uint64) *editedSite {
	e := &editedSite{Site: s, rng: rand.New(rand.NewPCG(seed, 1)), next: 1000, collected: map[int]bool{}}
	top := editedItem{oid: 100, isFolder: true}
	tid := s.Store("", Mapping(0, "Application", top.oid), Item(top.oid, "_tree", top.oid+treeOfItem),
		SmallTree(top.oid+treeOfItem))
	e.states = []editedState{{items: []editedItem{top}, tid: tid}}
	return e
}

func (st editedState) path(i int) string {
	if i == 0 {
		return ""
	}
	return st.path(st.items[i].folder) + "/" + st.items[i].name
}

func (st editedState) isWithin(i, folder int) bool {
	return i == folder || i != 0 && st.isWithin(st.items[i].folder, folder)
}

func (st editedState) has(i int) bool { return i < len(st.items) && !st.items[i].isGone }

func (st editedState) record(i int, more ...any) fixtures.Record {
	it := st.items[i]
	attributes := append([]any{"portal_type", "Any", "_plone.uuid", fmt.Sprint("uid", i), "title",
		fmt.Sprint(it.fields["title"]), "text", Dict{"_raw_holder", it.oid + textOfItem}, "file", it.oid + fileOfItem,
		"__annotations__", it.oid + notesOfItem}, more...)
	if it.isFolder {
		attributes = append(attributes, "_tree", it.oid+treeOfItem)
	}
	return Item(it.oid, attributes...)
}

func (st editedState) tree(folder int) fixtures.Record {
	members := map[string]OID{}
	for _, it := range st.items[1:] {
		if it.folder == folder && !it.isGone {
			members[it.name] = it.oid
		}
	}

	var entries []any
	for _, name := range slices.Sorted(maps.Keys(members)) {
		entries = append(entries, name, members[name])
	}
	return SmallTree(st.items[folder].oid+treeOfItem, entries...)
}

// part returns the record that has a field.
func (st editedState) part(i int, field string) fixtures.Record {
	it := st.items[i]
	switch field {
	case "text":
		return Item(it.oid+textOfItem, "value", fmt.Sprint(it.fields[field]))
	case "file":
		return Object(it.oid+blobOfItem, "ZODB.blob\nBlob", nil)
	case tile:
		return Mapping(it.oid+tileOfItem, "value", it.fields[field])
	}
	return st.record(i)
}

// choose returns a random item of the site that suits, and 0 if there is none.
func (e *editedSite) choose(st editedState, suits func(int) bool) int {
	for _, i := range e.rng.Perm(len(st.items)) {
		if st.has(i) && suits(i) {
			return i
		}
	}
	return 0
}

// step commits a random transaction.
func (e *editedSite) step() {
	st := editedState{items: slices.Clone(e.states[len(e.states)-1].items), user: fmt.Sprint("user", e.rng.IntN(9))}
	actions := []string{"create", "create", "create", "title", "title", "text", "file", tile, "lock", "rename", "move",
		"move", "delete"}
	st.action, st.item = actions[e.rng.IntN(len(actions))], e.choose(st, func(i int) bool { return i != 0 })
	if st.item == 0 || len(e.states) < 6 {
		st.action = "create"
	}

	records := e.apply(&st)
	st.tid = e.Store(st.user, records...)
	e.states = append(e.states, st)
}

func (e *editedSite) apply(st *editedState) []fixtures.Record {
	it, name := &st.items[st.item], fmt.Sprint("n", len(e.states))
	switch st.action {
	case "create":
		return e.create(st, name)
	case "lock":
		return []fixtures.Record{st.record(st.item, "_dav_writelocks", len(e.states))}
	case "rename":
		it.name = name
		return []fixtures.Record{st.tree(it.folder)}
	case "delete":
		for i := range st.items {
			st.items[i].isGone = st.items[i].isGone || st.isWithin(i, st.item)
		}
		return []fixtures.Record{st.tree(it.folder)}
	case "move":
		from := it.folder
		it.folder = e.choose(*st, func(i int) bool { return st.items[i].isFolder && !st.isWithin(i, st.item) })
		if it.folder == from {
			return []fixtures.Record{st.tree(from)}
		}
		return []fixtures.Record{st.tree(from), st.tree(it.folder)}
	}

	it.fields = maps.Clone(it.fields)
	it.fields[st.action]++
	it.fields["title"] %= 2
	return []fixtures.Record{st.part(st.item, st.action)}
}

func (e *editedSite) create(st *editedState, name string) []fixtures.Record {
	it := editedItem{oid: e.next, name: name, isFolder: e.rng.IntN(2) == 0, fields: map[string]int{},
		folder: e.choose(*st, func(i int) bool { return st.items[i].isFolder })}
	e.next += oidsOfItem
	if len(e.reusable) > 0 {
		it.oid, e.reusable = e.reusable[0], e.reusable[1:]
	}
	st.item = len(st.items)
	st.items = append(st.items, it)

	return []fixtures.Record{st.tree(it.folder), st.record(st.item), st.tree(st.item), st.part(st.item, "text"),
		st.part(st.item, "file"), st.part(st.item, tile), Item(it.oid+fileOfItem, "_blob", it.oid+blobOfItem),
		SmallTree(it.oid+notesOfItem, "plone.tiles.data.a", it.oid+tileOfItem)}
}

// collect deletes the objects of the deleted items, as a pack to this moment does, and returns their oids.
func (e *editedSite) collect() (freed []OID) {
	e.Tick()
	txn := e.G.Begin("", "", nil)
	for i, it := range e.states[len(e.states)-1].items {
		if !it.isGone || e.collected[i] {
			continue
		}
		e.collected[i], freed = true, append(freed, it.oid)
		for part := range oidsOfItem {
			txn.Delete(it.oid + part)
		}
	}
	require.NoError(e.T, txn.Vote())
	_, err := txn.Finish()
	require.NoError(e.T, err)
	return freed
}

// packOnce packs to now and frees oids, or keeps the last transactions.
func (e *editedSite) packOnce(isBackedUp bool) {
	to := e.states[max(len(e.states)-1-e.rng.IntN(6), 0)].tid
	if e.rng.IntN(2) == 0 {
		e.reusable = append(e.reusable, e.collect()...)
		to = e.G.LastTID()
	}
	if isBackedUp {
		e.Backup()
	}
	require.NoError(e.T, e.G.Pack(to))
}

// editedPeriod is the transactions after the state first up to the state last.
type editedPeriod struct {
	states      []editedState
	first, last editedState
}

func (e *editedSite) period(first, last int) editedPeriod {
	return editedPeriod{e.states[first : last+1], e.states[first], e.states[last]}
}

// departures returns the states before the transactions that took an item out of a folder for good, the last first,
// and the states after them.
func (p editedPeriod) departures(i int) (before, after []editedState) {
	for n := len(p.states) - 1; n > 0; n-- {
		st, earlier := p.states[n], p.states[n-1]
		isMove := st.action == "move" && st.item == i && earlier.items[i].folder != st.items[i].folder
		if st.action == "delete" && st.item == i || isMove && !p.staysIn(i, earlier.items[i].folder) {
			before = append(before, earlier)
			after = append(after, st)
		}
	}
	return before, after
}

// staysIn reports whether a folder has an item in the last state of the folder.
func (p editedPeriod) staysIn(i, folder int) bool {
	isDeleted := func(st editedState) bool { return st.action == "delete" && st.item == i }
	return p.last.items[i].folder == folder && !slices.ContainsFunc(p.states, isDeleted)
}

// actions returns an action for each user who did one of some things to an item, with that user's last transaction.
func (p editedPeriod) actions(kind string, did func(editedState) bool) (all []Action) {
	for _, st := range slices.Backward(p.states[1:]) {
		if !did(st) {
			continue
		}
		i := slices.IndexFunc(all, func(a Action) bool { return a.User == st.user })
		if i < 0 {
			i = len(all)
			all = append(all, Action{Kind: kind, Change: browse.Change{TID: st.tid, User: st.user}})
		}
		if kind == browse.Changed && !slices.Contains(all[i].Changed, st.action) {
			all[i].Changed = append(all[i].Changed, st.action)
			slices.Sort(all[i].Changed)
		}
	}
	return all
}

// row returns what the period has done to an item. Its kind is "" if that is nothing.
func (p editedPeriod) row(i int) (row ChangedItem) {
	now := p.last.items[i]
	before, after := p.departures(i)
	isOneOf := func(actions ...string) func(editedState) bool {
		return func(st editedState) bool { return st.item == i && slices.Contains(actions, st.action) }
	}
	edits := p.actions(browse.Changed, isOneOf("title", "text", "file", tile))
	left := map[int]bool{} // only the last departure from each folder is found
	var found []editedState
	for n, st := range before {
		if folder := st.items[i].folder; !left[folder] {
			left[folder] = true
			found = append(found, after[n])
		}
	}
	moves := func() []Action {
		return p.actions(browse.Moved, func(st editedState) bool {
			return slices.ContainsFunc(found, func(move editedState) bool { return move.tid == st.tid })
		})
	}

	row.Path = p.last.path(i)
	switch {
	case now.isGone && before == nil:
		return row
	case now.isGone:
		row.Path = p.last.path(before[0].items[i].folder) + "/" + before[0].items[i].name
		row.Kind = browse.Deleted
		row.setActions(actions{{Kind: browse.Deleted, Change: browse.Change{TID: after[0].tid, User: after[0].user}}})
		return row
	case !p.first.has(i):
		row.Kind = browse.Created
		row.setActions(slices.Concat(p.actions(browse.Created, isOneOf("create")), edits, moves()))
		return row
	}

	then := p.first.items[i]
	for _, field := range []string{tile, "file", "text", "title"} {
		if now.fields[field] != then.fields[field] {
			row.Kind, row.Changed = browse.Changed, append(row.Changed, field)
			row.setActions(edits)
		}
	}
	if now.folder == then.folder && now.name == then.name {
		return row
	}

	row.Kind, row.FormerPath = browse.Moved, p.first.path(i)
	if now.folder == then.folder { // the item does not store its name, so only the first renaming is found
		leaves := func(st editedState) bool {
			return st.items[i].folder != then.folder || st.items[i].name != then.name
		}
		found = append(found, p.states[slices.IndexFunc(p.states, leaves)])
	}
	row.setActions(append(row.Actions, moves()...))
	return row
}

// within returns the items that are or were below one, and the deleted folders that took it with them.
func (p editedPeriod) within(target int) map[int]bool {
	is := map[int]bool{target: true}
	for range p.last.items {
		for i, it := range p.last.items {
			before, _ := p.departures(i)
			wasBelow := slices.ContainsFunc(before, func(st editedState) bool { return is[st.items[i].folder] })
			is[i] = is[i] || i != 0 && (is[it.folder] || wasBelow)
		}
	}

	for i := target; p.last.items[i].isGone && p.staysIn(i, p.last.items[i].folder); i = p.last.items[i].folder {
		is[p.last.items[i].folder] = true
	}
	return is
}

// rows returns the changes of the items that are or were below one.
func (p editedPeriod) rows(target int) (rows []ChangedItem) {
	for i, isWithin := range p.within(target) {
		row := p.row(i)
		if isWithin && row.Kind != "" {
			rows = append(rows, row)
		}
	}
	return rows
}

// changeLines returns a sorted line for each row.
func changeLines(rows []ChangedItem) (lines []string) {
	for _, it := range rows {
		line := fmt.Sprintf("%s %s %v %v %s", it.Kind, it.Path, it.Users, it.Changed, it.FormerPath)
		lines = append(lines, strings.TrimSpace(line))
	}
	slices.Sort(lines)
	return lines
}

// actionLines returns a sorted line for each action of the rows.
func actionLines(rows []ChangedItem) (lines []string) {
	for _, it := range rows {
		for _, a := range it.Actions {
			lines = append(lines, fmt.Sprintf("%s %s %s %s %v", it.Path, a.Kind, a.User, a.TID, a.Changed))
		}
	}
	slices.Sort(lines)
	return lines
}
