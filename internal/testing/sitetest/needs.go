package sitetest

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// need is a file that a copy must have.
type need struct {
	where, name, plain string
	isLocked           bool // the locks of the newest chain and its bases are promised
}

func (n need) path() string { return n.where + n.name }

func (n need) describesOthers() bool {
	return strings.HasPrefix(n.name, "log/") || strings.HasSuffix(n.name, ".blobs")
}

func isLive(where string) bool { return strings.HasSuffix(where, live) }

// isSealed reports whether writer.key cannot decrypt the file.
func (n need) isSealed() bool {
	return n.where == bucket && (strings.HasPrefix(n.name, "blobs/") || strings.HasSuffix(n.name, "fsz"))
}

func (s *site) stores() []string {
	if s.Small || s.retired == bucket {
		return []string{s.master + repository, directory}
	}
	return []string{s.master + repository, directory, bucket}
}

func (s *site) copies() []string {
	if s.Small || s.retired == s.standby {
		return append(s.stores(), s.master+live)
	}
	return append(s.stores(), s.master+live, s.standby+live)
}

func (s *site) isUp(host string) bool {
	return host != s.down && host != s.retired && (!s.Small || host == s.master)
}

// needs returns the files of the copies, in an order that a seed can rely on.
func (s *site) needs(copies ...string) (all []need) {
	for _, where := range copies {
		files, locked := map[string]string{}, map[string]string{}
		if isLive(where) {
			files = s.db.files()
		}
		increments := s.increments(where)
		for _, c := range s.claims {
			if c.where == where && !c.isOver && (c.Content != nil || c.Number == 0) {
				maps.Copy(files, c.needs)
				if where == bucket && (c.Number == 0 || c.Content.Full == increments[len(increments)-1].Content.Full) {
					maps.Copy(locked, c.needs)
				}
			}
		}
		if where == bucket && s.patched[bucket] {
			stack, _ := s.stack(increments[len(increments)-1])
			for _, c := range stack {
				locked[c.name], locked[c.Content.File] = c.needs[c.name], c.needs[c.Content.File]
			}
		}
		for _, name := range slices.Sorted(maps.Keys(files)) {
			all = append(all, need{where, name, files[name], locked[name] != ""})
		}
	}
	return all
}

// harmOf returns what is wrong with a file, or "".
func (s *site) harmOf(n need) harm {
	switch f, ok := s.files[n.path()]; {
	case !ok:
		return removed
	case !s.holds(f, n.plain) && len(f.Content) < len(n.plain):
		return cutShort
	case !s.holds(f, n.plain):
		return changed
	case f.Frozen:
		return frozen
	case n.isLocked && time.Until(f.LockedUntil) < lockLength:
		return unlocked
	}
	return ""
}

// harmed returns the files of the copies that are not as they must be.
func (s *site) harmed(copies ...string) []need {
	return slices.DeleteFunc(s.needs(copies...), func(n need) bool { return s.harmOf(n) == "" || s.isDispensable(n) })
}

// isDispensable reports whether a file is gone that began an epoch before all increments of its copy. A log may begin
// at any promotion.
func (s *site) isDispensable(n need) bool {
	c, isEntry := s.claims[n.path()]
	return isEntry && c.Number == 0 && s.harmOf(n) == removed && c.Epoch < s.increments(n.where)[0].Content.Full.Epoch
}

// sources returns the readable files of the copies that have the content of a file.
func (s *site) sources(of need, copies ...string) []need {
	return slices.DeleteFunc(s.needs(copies...), func(n need) bool {
		isSame := n.plain == of.plain && (n.name == of.name || isLive(n.where) != isLive(of.where))
		return !isSame || s.harmOf(n) != "" && s.harmOf(n) != unlocked || n.where != of.where && s.isBaseless(n)
	})
}
