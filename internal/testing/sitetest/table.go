package sitetest

import (
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// Table has a subtest COPY/FILE/HARM for each single harm, if the name is wanted. The copy "all" stands for the
// repository and both targets at once, and "plain" leaves the file in the bucket alone.
func (p Product) Table(t *testing.T, isWanted func(name string) bool) {
	p.play(t, func(s *site) [][]row {
		rows := slices.DeleteFunc(s.rows(), func(r row) bool { return !isWanted(r.name) })
		return slices.Collect(slices.Chunk(rows, 1))
	})
}

// stopsBucket matches the harms that look like a forgery: nothing heals in that target until a person has seen them.
var stopsBucket = regexp.MustCompile(`^bucket/(pruned|key-marker)/`)

// Pairs has a subtest COPY/FILE/HARM/FILE/HARM for each two harms to different files of one repository or target, if
// the name is wanted.
func (p Product) Pairs(t *testing.T, isWanted func(name string) bool) {
	p.play(t, func(s *site) (pairs [][]row) {
		rows := slices.DeleteFunc(s.rows(), func(r row) bool {
			return len(r.paths) > 1 || strings.Contains(r.paths[0], live) || stopsBucket.MatchString(r.name)
		})
		for i, a := range rows {
			for _, b := range rows[i+1:] {
				if pair := []row{a, b}; a.copy() == b.copy() && a.paths[0] != b.paths[0] && isWanted(nameOf(pair)) {
					pairs = append(pairs, pair)
				}
			}
		}
		return pairs
	})
}

// needsRecords matches the harms after which only the records tell that the chain was there, or that the host was the
// master.
var needsRecords = regexp.MustCompile(`/old-chain/|^master/Data.fs/(removed|overwritten)`)

// Forgetful has a subtest COPY/FILE/HARM/hints/removed for each single harm that comes together with the loss of the
// master's records, if the name is wanted.
func (p Product) Forgetful(t *testing.T, isWanted func(name string) bool) {
	p.play(t, func(s *site) (pairs [][]row) {
		for _, r := range s.rows() {
			pair := []row{r, {name: r.copy() + "/hints/removed"}}
			if !needsRecords.MatchString(r.name) && isWanted(nameOf(pair)) {
				pairs = append(pairs, pair)
			}
		}
		return pairs
	})
}

// Digits has a subtest COPY/ENTRY/HARM/WITH for each value in each entry whose hash no other one has, if the name is
// wanted. The master may lose its records with it, and commit before any examination.
func (p Product) Digits(t *testing.T, isWanted func(name string) bool) {
	p.play(t, func(s *site) (all [][]row) {
		increments := s.increments(directory)
		last := increments[len(increments)-1]
		first := fmt.Sprintf("log/%05d-%010d", last.Epoch, 0)
		entries := [][2]string{{"first-entry", first}, {"last-entry", last.name}}
		for i, where := range s.stores()[:2] { // in the bucket a changed digit does not decrypt
			lost, commit := row{name: copyNames[i] + "/hints/removed"}, row{name: copyNames[i] + "/commit"}
			for _, e := range entries {
				for _, h := range slices.Sorted(maps.Keys(digits(s.files[where+e[1]].Content))) {
					r := row{path.Join(copyNames[i], e[0], string(h)), []string{where + e[1]}, h}
					all = append(all, []row{r, commit}, []row{r, lost}, []row{r, lost, commit})
				}
			}
		}
		return slices.DeleteFunc(all, func(rows []row) bool { return !isWanted(nameOf(rows)) })
	})
}

// play tries each selection of rows on the same site.
func (p Product) play(t *testing.T, selections func(*site) [][]row) {
	s, saved := p.prepare(t)
	for _, rows := range selections(s) {
		parent := t
		t.Run(nameOf(rows), func(t *testing.T) {
			if !s.canRestore(saved) {
				s, saved = p.prepare(parent)
			}
			s.simulate(t, saved.at, func() {
				s.restore(saved)
				s.try(rows)
			})
		})
	}
}

// prepare returns a site with a pruned chain, an old one and the newest one. It is Monday, so the next day has neither
// a drill nor a verification, and the copies were just audited.
func (p Product) prepare(t *testing.T) (s *site, saved snapshot) {
	s = p.newSite(t)
	s.simulate(t, beginning, func() {
		s.install()
		if p.Packed && !p.Small {
			s.failover()
		}
		s.work(true)
		time.Sleep(49 * day)
		s.work(false)
		time.Sleep(49 * day) // retention takes a single long pause for a wrong clock
		s.work(true, 1)
		s.work(false, 2)
		s.work(p.Packed)
		s.pass(7 * day)
		s.settle()
		s.scan()
		saved = snapshot{time.Now(), s.model, maps.Clone(s.files)}
	})
	return s, saved
}

type row struct {
	name  string
	paths []string
	harm  harm
}

func (r row) copy() string { return r.name[:strings.Index(r.name, "/")] }

func nameOf(rows []row) string {
	name := rows[0].name
	for _, r := range rows[1:] {
		name += strings.TrimPrefix(r.name, r.copy())
	}
	return name
}

var copyNames = []string{"repository", "directory", "bucket", "master", "standby"}

func (s *site) rows() (rows []row) {
	all := s.increments(s.master + repository)
	old, full, delta, last := all[0], all[len(all)-3], all[len(all)-2], all[len(all)-1]
	first, newer := s.db[0].tid, s.db[len(s.db)-2].tid
	kinds := [][2]string{
		{"Data.fs", "Data.fs"}, {"blob", liveBlob(2, first)}, {"new-blob", liveBlob(2, newer)},
		{"old-full", old.Content.File}, {"old-entry", old.name}, {"old-blob", storedBlob(1, first)},
		{"old-last-entry", all[len(all)-4].name},
		{"full", full.Content.File}, {"delta", delta.Content.File}, {"last-delta", last.Content.File},
		{"blob-list", full.Content.Blobs.File}, {"blob", storedBlob(2, first)},
		{"first-entry", "log/00001-0000000000"}, {"entry", delta.name}, {"last-entry", last.name},
		{"dat", strings.TrimSuffix(full.Content.File, "fsz") + "dat"}, {"pruned", "pruned/*"},
		{"checksum", "meta/" + full.Content.File + ".*"}, {"marker", "zodbrepl.bucket"},
		{"key-marker", "zodbrepl.encrypted"},
	}
	if s.Patches.any() {
		kinds = append(kinds, s.kindsWithPatches(all[1], full)...)
	}
	for _, kind := range kinds {
		var paths []string
		for i, where := range s.copies() {
			if n, ok := s.find(where + kind[1]); ok {
				paths = append(paths, where+kind[1])
				harms := s.harmsOf(n)
				if kind[0] == "Data.fs" {
					harms = append(harms, emptied, overwritten)
				}
				for _, h := range []harm{redated, rehashed} {
					if strings.HasSuffix(kind[0], "entry") && digits(s.files[n.path()].Content)[h] > 0 {
						harms = append(harms, h)
					}
				}
				for _, h := range harms {
					rows = append(rows, row{path.Join(copyNames[i], kind[0], string(h)), []string{where + kind[1]}, h})
				}
			}
		}
		switch kind[0] {
		case "old-last-entry":
			rows = append(rows, row{"all/old-last-entry/removed", paths, removed})
		case "root", "base-delta", "base-last-entry":
			if len(paths) > 1 {
				rows = append(rows, row{path.Join("all", kind[0], string(removed)), paths, removed})
			}
		case "old-blob", "delta":
			for _, h := range []harm{removed, changed} {
				name := path.Join(kind[0], string(h))
				rows = append(rows, row{"all/" + name, paths, h}, row{"plain/" + name, paths[:2], h})
			}
		}
		if paths == nil {
			s.fail("the site has no file of the kind %s", kind[0])
		}
	}
	for i, where := range s.stores() {
		r := row{name: copyNames[i] + "/old-chain/removed", harm: removed}
		for _, n := range s.oldestChain(where) {
			r.paths = append(r.paths, n.path())
		}
		rows = append(rows, r)
	}
	return rows
}

// kindsWithPatches returns the further files of a site with patches. There "full" is a patch on the old chain, and
// "old-full" is one on the chain that the master has pruned.
func (s *site) kindsWithPatches(oldDelta, full claim) [][2]string {
	where := s.stores()[slices.IndexFunc(s.stores(), s.Patches.in)]
	stack, _ := s.stack(s.claims[where+full.name])
	if !s.claims[s.master+repository+stack[0].name].isOver {
		s.fail("patches: the newest chain of %s does not rest on one that the master has pruned", where)
	}
	return [][2]string{
		{"root", stack[0].Content.File}, {"root-entry", stack[0].name},
		{"base-delta", stack[1].Content.File}, {"base-last-entry", stack[1].name},
		{"old-delta", oldDelta.Content.File}, {"full-entry", full.name}, {"patch", "patches/" + full.Content.File},
	}
}

// find returns the file that matches a pattern, whether a recovery needs it or not.
func (s *site) find(pattern string) (need, bool) {
	for _, where := range s.copies() {
		if !strings.HasPrefix(pattern, where) {
			continue
		}
		for _, n := range s.needs(where) {
			if n.path() == pattern {
				return n, true
			}
		}
		for _, name := range slices.Sorted(maps.Keys(s.files)) {
			if ok, _ := path.Match(pattern, name); ok {
				return need{where: where, name: name[len(where):]}, true
			}
		}
	}
	return need{}, false
}

func (s *site) try(rows []row) {
	var injuries []injury
	for _, r := range rows {
		if strings.HasSuffix(r.name, "/hints/removed") {
			s.note("HARM: the master's hints/ is removed")
			s.remove(s.master + repository + "hints")
			s.hasForgotten = true
			s.missed[undone(s.master, "verify")] = "has not been verified yet"
		}
		if strings.HasSuffix(r.name, "/commit") {
			s.commit()
		}
		for _, pattern := range r.paths {
			n, _ := s.find(pattern)
			injuries = append(injuries, s.injure(n, r.harm, 0.9)) // after the header of an encrypted file
		}
	}
	first := injuries[0]
	if s.down = ""; !testing.Short() || s.hasForgotten {
		s.pass(time.Minute)
	} else if len(injuries) == 1 && (first.where == bucket || first.where == s.master+repository) {
		s.down = s.standby // it reads neither
	}
	s.settle(injuries...)
	if testing.Short() && first.plain != "" { // the model has seen the right bytes again
		return
	}
	if s.down = ""; !isLive(first.where) {
		s.requireRecovery(first.where)
	}
	s.work(false)
	s.requireWhole()
}

type snapshot struct {
	at    time.Time
	model model
	files map[string]file
}

// canRestore reports whether each Data.fs still has its inode. Commands would examine a new one more closely.
func (s *site) canRestore(saved snapshot) bool {
	for _, name := range []string{s.master + live + "Data.fs", s.standby + live + "Data.fs"} {
		if info, _ := os.Stat(s.path(name)); !os.SameFile(info, saved.files[name].info) {
			return false
		}
	}
	return true
}

func (s *site) restore(saved snapshot) {
	s.scan()
	for name := range s.files {
		if _, ok := saved.files[name]; !ok {
			s.remove(name)
		}
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(saved.files))) { // a directory after its files
		if f := saved.files[name]; f.isDir() || f.Object != s.files[name].Object {
			s.put(name, f)
		}
	}
	s.model, s.isDisturbed, s.awaitsAllClear = saved.model.clone(), false, false
	clear(s.harmedAt)
	clear(s.missed)
	clear(s.heldSince)
	s.hasOrphans, s.hasForgotten, s.expendable = false, false, nil
	s.scan()
}
