package sitetest

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
)

// Patches selects the targets that have patches=yes.
type Patches struct{ Directory, Bucket bool }

func (p Patches) any() bool { return p.Directory || p.Bucket }

func (p Patches) in(where string) bool {
	return where == directory && p.Directory || where == bucket && p.Bucket
}

// holds reports whether a file has a plain content, or the patch that the master has made for it.
func (m model) holds(f file, plain string) bool {
	return f.decoded != nil && (f.plain == plain || IsPatch(f.plain) && m.wholes[f.plain] == plain)
}

// notePatch compares the patch of a new entry in the master's repository with the model.
func (s *site) notePatch(c claim, want string) {
	name := c.where + "patches/" + c.Content.File
	patch, base := s.files[name].Content, s.states[c.Content.Patch.End.Hash]
	if !s.Patches.any() {
		s.fail("patches: %s has one, although no target has opted in", c.where+c.name)
	}
	if got, err := Unpatch([]byte(base.bytes()), []byte(patch)); string(got) != want {
		s.fail("patches: %s does not give the packed file: %v", name, err)
	}
	s.wholes[patch] = c.needs[c.Content.File]
}

// hasPatch reports whether a copy has the intact patch of an increment.
func (s *site) hasPatch(c claim) bool {
	f := s.files[c.where+c.Content.File]
	return s.holds(f, c.needs[c.Content.File]) && IsPatch(f.plain)
}

// stack returns the increments that a recovery point reads in its copy, the oldest first. The error is for one that
// the copy does not claim.
func (s *site) stack(top claim) (all []claim, _ error) {
	chain, end := top.Content.Full, top.Content.Position
	for _, c := range slices.Backward(s.increments(top.where)) {
		if c.name > top.name || c.Content.Full != chain || c.Content.Position != end {
			continue
		}
		if all, end = slices.Insert(all, 0, c), c.Content.Start; end > 0 {
			continue
		} else if !s.hasPatch(c) {
			return all, nil
		}
		base, ok := s.claims[c.where+c.Content.Patch.Base.path()]
		if !ok {
			break
		}
		chain, end = base.Content.Full, base.Content.Position
	}
	return all, errors.New("an earlier increment is pruned, or has never arrived")
}

// rebuild returns the Data.fs of a recovery point, from the files that its copy has now.
func (s *site) rebuild(top claim) (data []byte, _ error) {
	stack, err := s.stack(top)
	for _, c := range stack {
		switch f := s.files[c.where+c.Content.File]; {
		case err != nil, c.Content.Start == c.Content.Position:
		case !s.holds(f, c.needs[c.Content.File]) || f.Frozen:
			err = fmt.Errorf("%s is harmed", c.Content.File)
		case IsPatch(f.plain):
			data, err = Unpatch(data, []byte(f.plain))
		default:
			data = append(data, f.raw...)
		}
	}
	return data, err
}

// requireBases holds at any time: only a target that has opted in has a patch, and it claims the bases.
func (s *site) requireBases() {
	for name, f := range s.files {
		if !strings.HasSuffix(name, "fsz") || !IsPatch(f.plain) {
			continue
		}
		if dir, _ := path.Split(name); s.Patches.in(dir) {
			s.patched[dir] = true
		} else if !strings.HasSuffix(dir, repository+"patches/") {
			s.fail("patches: %s is one, although its copy has not opted in", name)
		}
	}
	for where := range s.patched {
		for _, c := range s.increments(where) {
			if _, err := s.stack(c); s.hasPatch(c) && err != nil && !s.isGone(c) {
				s.fail("patches: %s has no base: %v", where+c.Content.File, err)
			}
		}
	}
}

// requirePoints is for a target with patches on which check is OK.
func (s *site) requirePoints(where string) {
	if !s.patched[where] {
		s.fail("patches: %s has never got one", where)
	}
	all := s.increments(where)
	for _, c := range all {
		if data, err := s.rebuild(c); err != nil || endHash(string(data)) != c.Content.EndHash {
			s.fail("truth: check is OK, but %s cannot be rebuilt: %v", where+c.name, err)
		}
	}
	stack, _ := s.stack(all[len(all)-1])
	if age := time.Since(stack[0].Created); slices.ContainsFunc(stack, s.hasPatch) && age > fullEvery+day {
		s.fail("patches: the last whole file in %s is %d days old", where, age/day)
	}
}

// isBaseless reports whether a file is an intact patch whose result its copy cannot give.
func (s *site) isBaseless(n need) bool {
	return s.patched[n.where] && slices.ContainsFunc(s.increments(n.where), func(c claim) bool {
		if c.Content.File != n.name || !s.hasPatch(c) {
			return false
		}
		_, err := s.rebuild(c)
		return err != nil
	})
}

// heir returns the oldest full backup that the policy retains, if a file belongs to an earlier increment of a
// target with patches, and the master has that full backup whole. With it, the target can do without the file.
func (s *site) heir(n need) (heir claim, ok bool) {
	if !s.patched[n.where] {
		return heir, false
	}
	isBefore := false
	for _, c := range s.increments(n.where) {
		if c.Content.Start == 0 && time.Since(c.Created) > s.keeps(n.where) {
			heir, ok = c, isBefore
		}
		isBefore = isBefore || slices.Contains([]string{c.name, c.Content.File, c.Content.Blobs.File}, n.name)
	}
	return heir, ok && heir.Content.Patch != nil &&
		s.holds(s.files[s.master+repository+heir.Content.File], heir.needs[heir.Content.File])
}

// isExpendable reports whether the steps must lead to OK even if no copy has a file. That takes a prune, which needs
// the right to delete.
func (s *site) isExpendable(n need) bool {
	heir, hasHeir := s.heir(n)
	return hasHeir && s.leastAge(heir) > s.keeps(n.where) && (n.where != bucket || s.policy == nil)
}

// isGone reports whether a copy has neither the entry nor the data file of an increment. In a bucket that is
// pruned, a file without an entry counts as quarantined once the rest of its chain is gone.
func (s *site) isGone(c claim) bool {
	isOfChain := func(o claim) bool { return o.name != c.name && o.Content.Full == c.Content.Full }
	return s.files[c.where+c.name].decoded == nil && (s.files[c.where+c.Content.File].decoded == nil ||
		c.where == bucket && s.policy == nil && !slices.ContainsFunc(s.increments(bucket), isOfChain))
}

// giveUp ends the claims to expendable entries after the steps. No mark names an entry that was lost before a prune.
func (s *site) giveUp() {
	for _, n := range s.expendable {
		if c, isEntry := s.claims[n.path()]; isEntry && s.isGone(c) {
			s.notePruned(n.where, n.name, n.name)
		}
	}
}
