package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
)

// randomItem is a file or a folder of a randomContent.
type randomItem struct {
	title     string // no other item has it
	uid       string // "": the site has none
	oid, tree filestorage.OID
	name      string // "": its key is no text
	parent    *randomItem
	members   []*randomItem
	edits     int
	names     []string // all that it has had
}

func (it *randomItem) isFolder() bool { return it.tree != 0 }

// isIn reports whether the item is another one, or below it.
func (it *randomItem) isIn(other *randomItem) bool {
	return it != nil && (it == other || it.parent.isIn(other))
}

// withMembers returns the item and all below it.
func (it *randomItem) withMembers() []*randomItem {
	all := []*randomItem{it}
	for _, m := range it.members {
		all = append(all, m.withMembers()...)
	}
	return all
}

func (it *randomItem) record() fixtures.Record {
	state := []any{"title", it.title, "edits", it.edits}
	if it.uid != "" {
		state = append(state, "_plone.uuid", it.uid, "id", it.name)
	}
	if it.isFolder() {
		return graphtest.Item(it.oid, append(state, "portal_type", "Folder", "_tree", it.tree)...)
	}
	file := []any{"content_type", "text/plain", "size", len(it.title), "data", it.title}
	return graphtest.Object(it.oid, "OFS.Image\nFile", graphtest.Dict(append(state, file...)))
}

func (it *randomItem) treeRecord() fixtures.Record {
	var entries []any
	for _, m := range it.members {
		var key any = m.name
		if m.name == "" {
			key = graphtest.Tuple{m.title}
		}
		entries = append(entries, key, m.oid)
	}
	return graphtest.SmallTree(it.tree, entries...)
}

// randomContent is a site whose items are created, edited, renamed, moved and deleted, with backups and packs.
type randomContent struct {
	*restoretest.Vault
	t       *rapid.T
	site    *randomItem
	items   []*randomItem // all that there have been
	hasUIDs bool

	nextOID filestorage.OID
	// The oids of deleted items are garbage, then collected by the next pack, and then free.
	garbage, collected, free []filestorage.OID
	packTime                 filestorage.TID   // of the next pack; 0: none is chosen
	packTimes                []filestorage.TID // of those that have run
	// moments are the transactions that a backup has, and unsaved those since the last backup.
	moments, unsaved []filestorage.TID
}

func newRandomContent(test *testing.T, t *rapid.T) *randomContent {
	const application = 1
	c := &randomContent{Vault: restoretest.NewVault(test), t: t, nextOID: application + 1}
	c.Rng = rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
	c.hasUIDs = oneOf(c, true, false)
	c.site = c.newItem(true)
	c.site.name = "Plone"
	listed := graphtest.Tuple{graphtest.Dict{"id", "Plone"}}
	c.commit(c.root(), graphtest.Item(application, "_objects", listed, "Plone", c.site.oid), c.site.record(),
		c.site.treeRecord())

	c.add(c.site, true)
	c.add(c.site.members[0], false)
	steps := []func(){c.create, c.remove, c.move, c.create, c.create, c.move, c.remove, c.edit, c.create, c.pack,
		c.choosePackTime, c.backup}
	for range 40 {
		oneOf(c, steps...)()
	}
	return c
}

func oneOf[T any](c *randomContent, all ...T) T { return all[c.Rng.IntN(len(all))] }

func (c *randomContent) root() fixtures.Record {
	return graphtest.Mapping(0, "Application", filestorage.OID(1))
}

func (c *randomContent) commit(records ...fixtures.Record) {
	c.Tick()
	tid, err := c.G.Commit("editor", "", records...)
	require.NoError(c.t, err)
	c.unsaved = append(c.unsaved, tid)
}

func (c *randomContent) log(what string, it *randomItem) {
	var names []string
	for at := it; at != nil; at = at.parent {
		names = append(names, at.name)
	}
	slices.Reverse(names)
	c.t.Logf("%s: %s %s, oid %#x, at %q", c.G.LastTID(), what, it.title, uint64(it.oid), strings.Join(names, "/"))
}

func (c *randomContent) newOID() filestorage.OID {
	if len(c.free) == 0 {
		c.nextOID++
		return c.nextOID - 1
	}
	oid := c.free[0]
	c.free = c.free[1:]
	return oid
}

func (c *randomContent) newItem(isFolder bool) *randomItem {
	it := &randomItem{title: fmt.Sprintf("item#%d#", len(c.items)), oid: c.newOID()}
	if isFolder {
		it.tree = c.newOID()
	}
	if c.hasUIDs {
		it.uid = fmt.Sprintf("%032x", len(c.items))
	}
	c.items = append(c.items, it)
	return it
}

// some returns one of the current items that match, nil if there is none.
func (c *randomContent) some(matches func(*randomItem) bool) *randomItem {
	all := slices.DeleteFunc(c.site.withMembers(), func(it *randomItem) bool { return !matches(it) })
	if len(all) == 0 {
		return nil
	}
	return oneOf(c, all...)
}

// put makes an item a member, under a name that is often used, an odd one, one of its own, or none.
func (c *randomContent) put(it, folder *randomItem) {
	own := fmt.Sprintf("n%d", c.Clock.Unix()/60%1000)
	it.name = oneOf(c, own, own, own, own, it.name, "a", "a", "b", "contents", "",
		own+" $x'/50%\n\u202e ", "-"+own+"?\u00e9#")
	if slices.ContainsFunc(folder.members, func(m *randomItem) bool { return m.name == it.name }) {
		it.name = own
	}
	it.names = append(it.names, it.name)
	it.parent = folder
	folder.members = append(folder.members, it)
}

func (it *randomItem) leave() {
	it.parent.members = slices.DeleteFunc(it.parent.members, func(m *randomItem) bool { return m == it })
}

func (c *randomContent) create() {
	c.add(c.some((*randomItem).isFolder), oneOf(c, true, false))
}

func (c *randomContent) add(folder *randomItem, isFolder bool) {
	it := c.newItem(isFolder)
	c.put(it, folder)
	records := []fixtures.Record{it.record(), folder.treeRecord()}
	if isFolder {
		records = append(records, it.treeRecord())
	}
	c.commit(records...)
	c.log("create", it)
}

func (c *randomContent) edit() {
	it := c.some(func(*randomItem) bool { return true })
	it.edits++
	c.commit(it.record())
	c.log("edit", it)
}

// move moves or renames an item, more often a folder.
func (c *randomContent) move() {
	wantsFolder := oneOf(c, true, true, false)
	it := c.some(func(it *randomItem) bool { return it != c.site && it.isFolder() == wantsFolder })
	if it == nil {
		return
	}
	from, to := it.parent, it.parent
	if oneOf(c, true, false) {
		to = c.some(func(folder *randomItem) bool { return folder.isFolder() && !folder.isIn(it) })
	}
	it.leave()
	c.put(it, to)

	records := []fixtures.Record{to.treeRecord()}
	if from != to {
		records = append(records, from.treeRecord())
	}
	if c.hasUIDs { // it stores its name
		records = append(records, it.record())
	}
	c.commit(records...)
	c.log("move", it)
}

// remove deletes an item, more often a file.
func (c *randomContent) remove() {
	wantsFolder := oneOf(c, false, false, true)
	it := c.some(func(it *randomItem) bool { return it != c.site && it.isFolder() == wantsFolder })
	if it == nil {
		return
	}
	it.leave()
	for _, gone := range it.withMembers() {
		c.garbage = append(c.garbage, gone.oid)
		if gone.isFolder() {
			c.garbage = append(c.garbage, gone.tree)
		}
	}
	c.commit(it.parent.treeRecord())
	c.log("remove", it)
}

func (c *randomContent) backup() {
	c.Backup()
	c.moments = append(c.moments, c.unsaved...)
	c.unsaved = nil
	c.t.Logf("backup")
}

// choosePackTime makes the next pack keep all later transactions. The pack of a Grower removes only objects that were
// deleted by then.
func (c *randomContent) choosePackTime() {
	records := []fixtures.Record{c.root()}
	for _, oid := range c.garbage {
		records = append(records, fixtures.Record{OID: oid})
	}
	c.commit(records...)
	c.collected = append(c.collected, c.garbage...)
	c.garbage = nil
	c.packTime = c.G.LastTID()
}

func (c *randomContent) pack() {
	if oneOf(c, true, true, true, false) { // else no chain has the last states before the pack time
		c.backup()
	}
	if c.packTime == 0 {
		c.choosePackTime()
	}
	require.NoError(c.t, c.G.Pack(c.packTime))
	require.NoError(c.t, os.Remove(c.G.Path()+".old"))
	c.t.Logf("pack up to %s", c.packTime)

	c.unsaved = slices.DeleteFunc(c.unsaved, func(tid filestorage.TID) bool { return tid <= c.packTime })
	c.free = append(c.collected, c.free...)
	c.collected = nil
	c.packTimes = append(c.packTimes, c.packTime)
	c.packTime = 0
	c.backup()
}
