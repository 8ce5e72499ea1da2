package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/inventory"
)

func TestEachPrintedPathAndCommandGivesItsItem(t *testing.T) {
	inEmptyDirectory(t)
	t.Setenv("ZODBREPL_MIN_FREE", "1K")
	t.Setenv("ZODBREPL_CONFIG", path.Join(t.TempDir(), "site.yaml"))
	outcomes := map[string]int{}
	testkit.Check(t, testkit.Size(40, 100), func(rt *rapid.T) {
		p := &printedPaths{randomContent: newRandomContent(t, rt), outcomes: outcomes, checked: map[string]bool{}}
		if p.moments == nil || oneOf(p.randomContent, true, false) { // else only Data.fs has the last transactions
			p.backup()
		}
		config := fmt.Sprintf("data: %s\nrepository: %s\nscratch: %s\nnice: none\n", p.G.Path(), p.Repo, t.TempDir())
		require.NoError(rt, os.WriteFile(os.Getenv("ZODBREPL_CONFIG"), []byte(config), 0o600))

		for _, at := range [][]string{nil, {"--at", oneOf(p.randomContent, p.moments...).String()}} {
			p.checkDeleted(at)
			p.checkFound(at)
			p.checkChanged(at)
			p.checkCurrent(at)
		}
	})

	for _, what := range slices.Sorted(maps.Keys(outcomes)) {
		t.Logf("%6d %s", outcomes[what], what)
	}
	require.Positive(t, outcomes["a later path"]+outcomes["a later path, in an earlier chain"])
}

// printedPaths checks what the commands print about a random history.
type printedPaths struct {
	*randomContent
	outcomes map[string]int
	checked  map[string]bool
}

// printedRow is an item as a command lists it.
type printedRow struct {
	*randomItem
	path string
	// lastTID is not after the last state with the item at that path; 0: the path must give this item and no other.
	lastTID filestorage.TID
}

var (
	titleOfItem     = regexp.MustCompile(`item#\d+#`)
	selectionInNote = regexp.MustCompile(`--oid \w+ --at \w+`)
)

// run runs a command that must succeed, and returns its standard output. The list of a period is partial if a pack has
// removed some of its transactions before their backup.
func (p *printedPaths) run(args ...string) []byte {
	var out, messages bytes.Buffer
	code := run(append([]string{"zodbrepl"}, args...), &out, &messages)
	if slices.Contains(args, "--since") && strings.Contains(out.String(), "no backup has the transactions between") {
		require.Equal(p.t, 1, code, "%q: %s%s", args, &out, &messages)
	} else {
		require.Zero(p.t, code, "%q: %s%s", args, &out, &messages)
	}
	return out.Bytes()
}

func (p *printedPaths) ask(result any, at []string, args ...string) {
	require.NoError(p.t, json.Unmarshal(p.run(slices.Concat(args, at, []string{"--json"})...), result))
}

// itemIn returns the item whose title comes first in a text.
func (p *printedPaths) itemIn(text string) *randomItem {
	title := titleOfItem.FindString(text)
	i := slices.IndexFunc(p.items, func(it *randomItem) bool { return it.title == title })
	require.GreaterOrEqual(p.t, i, 0, "no item in %q", text)
	return p.items[i]
}

// itemOf runs a command, and returns the item that it writes to the file of -o, or else prints.
func (p *printedPaths) itemOf(args ...string) *randomItem {
	out := p.run(args...)
	i := slices.Index(args, "-o")
	if i < 0 {
		return p.itemIn(string(out))
	}
	written, err := os.ReadFile(args[i+1])
	require.NoError(p.t, err)
	require.NoError(p.t, os.Remove(args[i+1]))
	return p.itemIn(string(written))
}

// isNew reports whether a check is made for the first time.
func (p *printedPaths) isNew(what ...any) bool {
	key := fmt.Sprintf("%q", what)
	isNew := !p.checked[key]
	p.checked[key] = true
	return isNew
}

// checkCommand pastes a command into a shell.
func (p *printedPaths) checkCommand(it *randomItem, command string) {
	if !p.isNew(it.title, command) {
		return
	}
	words, err := exec.Command("bash", "-c", `printf '%s\0' `+command).Output()
	require.NoError(p.t, err, command)
	args := strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")
	require.Equal(p.t, it.title, p.itemOf(args[1:]...).title, command)
	p.outcomes["the command "+args[1]]++
}

// checkPath gives a path to show, dump and export.
func (p *printedPaths) checkPath(row printedRow, at []string) {
	typed := graph.Typable(row.path)
	if !p.isNew(row.title, typed, at) {
		return
	}
	var shown browse.Object
	p.ask(&shown, at, "show", typed)
	got := p.itemIn(shown.Item.Title)
	dumped := p.itemOf(append([]string{"dump", typed, "--field", "title", "-o", "out"}, at...)...)
	exported := p.itemOf(append([]string{"export", typed, "-o", "out.zexp"}, at...)...)
	require.Equal(p.t, []string{got.title, got.title}, []string{dumped.title, exported.title}, "%s %s", typed, at)

	switch {
	case got != row.randomItem:
		p.checkNamesake(row, got, shown)
	case shown.Path == row.path:
		p.outcomes["a literal path"]++
	case shown.Chain == "":
		p.outcomes["a later path"]++
	default:
		p.outcomes["a later path, in an earlier chain"]++
	}
}

// checkNamesake checks that a path has a reason to give another item, and that a note leads to the listed one.
func (p *printedPaths) checkNamesake(row printedRow, got *randomItem, shown browse.Object) {
	why := fmt.Sprintf("%q gives %s instead of %s: %q", row.path, got.title, row.title, shown.Warnings)
	require.NotZero(p.t, row.lastTID, why)
	isPackedAway := slices.ContainsFunc(p.packTimes, func(tid filestorage.TID) bool { return tid > row.lastTID })
	if path.Base(row.path) == "contents" && shown.Path == path.Dir(row.path) { // the address of a view of a file
		require.True(p.t, isPackedAway && !got.isFolder(), why)
		return
	}

	hadName := slices.Contains(got.names, strings.ReplaceAll(path.Base(row.path), "%2F", "/"))
	require.True(p.t, hadName || got.oid == row.oid && strings.Contains(row.path, "/oid-"), why)
	require.True(p.t, shown.LastTID >= row.lastTID || shown.Path == row.path, why)
	p.outcomes["a path of several items"]++

	for _, options := range selectionInNote.FindAllString(strings.Join(shown.Warnings, "\n"), -1) {
		if p.itemOf(strings.Fields("show "+options)...) == row.randomItem {
			p.outcomes["a note that selects the listed item"]++
			return
		}
	}
	require.True(p.t, isPackedAway || strings.Contains(why, "earlier item"), why)
}

// checkDeleted checks ls --deleted, and the UIDs of its items.
func (p *printedPaths) checkDeleted(at []string) {
	var l lsDocument
	p.ask(&l, at, "ls", "/Plone", "--deleted")
	for _, r := range l.Removed {
		row := printedRow{p.itemIn(r.Title), r.Path, r.LastTID}
		if !r.IsMoved || at == nil {
			p.checkCommand(row.randomItem, r.Command)
		}
		p.checkPath(row, nil)
		if r.Data != "" && r.By.TID != 0 && p.hasOwnName(row) {
			p.checkPath(printedRow{row.randomItem, r.Path, 0}, []string{"--at", "before:" + r.By.TID.String()})
		}
		if row.uid != "" {
			p.checkCommand(row.randomItem, "zodbrepl show resolveuid/"+row.uid)
		}
	}
}

// checkFound checks find.
func (p *printedPaths) checkFound(at []string) {
	var found inventory.Matches
	p.ask(&found, at, "find", "item#", cmp.Or(p.site.uid, "/Plone"))
	require.NotEmpty(p.t, found.Items)
	for _, m := range sample(p.randomContent, found.Items) {
		row := printedRow{p.itemIn(m.Title), m.Path, m.LastTID}
		p.checkCommand(row.randomItem, m.Command)
		if m.IsDeleted {
			p.checkPath(row, nil)
		} else {
			p.checkPath(printedRow{row.randomItem, m.Path, 0}, at)
		}
	}
}

// checkChanged checks ls --since.
func (p *printedPaths) checkChanged(at []string) {
	since := oneOf(p.randomContent, p.moments...)
	if at != nil && since.String() > at[1] {
		since = p.moments[0]
	}
	var l lsDocument
	p.ask(&l, at, "ls", "/Plone", "--since", since.String())
	for _, it := range sample(p.randomContent, l.Changed) {
		row := printedRow{p.itemIn(it.Title), it.Path, 0}
		p.checkCommand(row.randomItem, it.Commands[0])
		if it.Kind != browse.Deleted {
			p.checkPath(row, at)
		} else {
			p.checkPath(printedRow{row.randomItem, it.Path, since}, nil)
		}
		if it.FormerPath != "" {
			p.checkPath(printedRow{row.randomItem, it.FormerPath, since}, nil)
		}
	}
}

// sample returns all rows, or under -short a few.
func sample[T any](c *randomContent, rows []T) []T {
	c.Rng.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	return testkit.Size(rows[:min(len(rows), 3)], rows)
}

// hasOwnName reports whether no other item has had the last name of a row.
func (p *printedPaths) hasOwnName(row printedRow) bool {
	name := strings.ReplaceAll(path.Base(row.path), "%2F", "/")
	return !slices.ContainsFunc(p.items, func(it *randomItem) bool {
		return it != row.randomItem && slices.Contains(it.names, name)
	})
}

// checkCurrent checks ls of all folders, du, and show --referrers of an item.
func (p *printedPaths) checkCurrent(at []string) {
	listed := map[string]*randomItem{"/Plone": p.site}
	for todo := []string{"/Plone"}; len(todo) > 0; todo = todo[1:] {
		var l lsDocument
		p.ask(&l, at, "ls", graph.Typable(todo[0]))
		for _, item := range l.Items {
			if item.Path == "" {
				continue
			}
			listed[item.Path] = p.itemIn(item.Title)
			if item.IsContainer {
				todo = append(todo, item.Path)
			}
		}
	}

	var usage diskusage.Result
	p.ask(&usage, at, "du", "/Plone")
	for _, g := range usage.Groups {
		require.Contains(p.t, listed, g.Name)
	}

	paths := slices.Sorted(maps.Keys(listed))
	var o browse.Object
	p.ask(&o, at, "show", "--referrers", "--oid", listed[oneOf(p.randomContent, paths...)].oid.String())
	for _, place := range slices.Concat(o.Way, o.Referrers, []browse.Place{*o.Place}) {
		if place.Path == "/" || place.Path == "" {
			continue
		}
		require.Contains(p.t, listed, place.Path)
		require.True(p.t, place.IsPart || listed[place.Path].oid == place.OID, place.Path)
	}

	for _, some := range sample(p.randomContent, paths) {
		p.checkPath(printedRow{listed[some], some, 0}, at)
	}
}
