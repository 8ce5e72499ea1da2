package sitetest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// ledger is the model's own record of the backups, from which it computes what each copy must have. Chains and
// recovery points go by the paths of their entries, which sort by age.
type ledger struct {
	points map[string]claim  // each backup ever made, unless a failover has left it out
	names  map[string]string // those in force, by recovery point
	// first has the oldest chain that each copy has ever had. It outlasts the loss or exchange of the disk.
	first map[string]string
	// givenUp has the chain before which the operator has pruned a copy on purpose.
	givenUp map[string]string
	// lastPruned has, by the path of a missing entry, the prune that has removed the last source of that point.
	lastPruned map[string]string
}

func newLedger() ledger {
	return ledger{map[string]claim{}, map[string]string{}, map[string]string{}, map[string]string{},
		map[string]string{}}
}

func (l ledger) clone() ledger {
	return ledger{maps.Clone(l.points), maps.Clone(l.names), maps.Clone(l.first), maps.Clone(l.givenUp),
		maps.Clone(l.lastPruned)}
}

// forgetCopy is for a target that the operator replaces by a new one, which begins with the newest chain.
func (l ledger) forgetCopy(where string) {
	delete(l.first, where)
	delete(l.givenUp, where)
	maps.DeleteFunc(l.lastPruned, func(path, _ string) bool { return strings.HasPrefix(path, where) })
}

// notePoints updates the ledger after some commands. before has the gaps that they have found.
func (s *site) notePoints(before []gap) {
	for _, c := range s.claims {
		if c.isOver || c.Content == nil {
			continue
		}
		if _, isKnown := s.points[c.name]; !isKnown || c.where == s.master+repository {
			s.points[c.name] = c
		}
		if first, chain := s.first[c.where], c.Content.Full.path(); first == "" || chain < first {
			s.first[c.where] = chain
		}
	}

	for _, c := range s.claims {
		if c.Number == 0 && c.Previous.Epoch > 0 {
			isLeftOut := func(name string, _ claim) bool { return c.Previous.path() < name && name < c.name }
			maps.DeleteFunc(s.points, isLeftOut)
		}
	}

	for _, g := range before {
		if g.sources != nil && s.holders(g.point, s.stores()) == nil && s.shortened == "" {
			s.lastPruned[g.where+g.point.name] = fmt.Sprint(g.sources, " on ", time.Now().UTC().Format("01-02 15:04"))
		}
	}
	if slices.ContainsFunc(s.gaps(), gap.needsKey) { // the jobs may say so
		s.isDisturbed = true
	}
}

// sealedGap matches the warning of a job, and the finding of check, about chains that only recovery.key can fetch.
var sealedGap = regexp.MustCompile(`.* is missing (\d+ )?retained chain.*: writer.key cannot decrypt.*\n?`)

// pauseRetainsFromBucket reports whether sealedGap may appear although gaps finds nothing. The policy counts a long
// pause between backups as a shorter one, so a copy may be owed a point that is older than its keep-within.
func pauseRetainsFromBucket(s *site) bool {
	for _, c := range s.claims {
		point, isKnown := s.points[c.name]
		if c.where != bucket || c.isOver || !isKnown || !slices.Equal(s.holders(point, s.stores()), []string{bucket}) {
			continue
		}
		for _, where := range s.stores() {
			isOwed := s.first[where] != "" && point.Content.Full.path() >= max(s.first[where], s.givenUp[where])
			if where != bucket && isOwed && isRetainedByPause(s, where, c) {
				return true
			}
		}
	}
	return false
}

// isRetainedByPause reports whether an increment is older than the keep-within of a copy, but younger if each long
// pause between backups counts as a short one.
func isRetainedByPause(s *site, where string, c claim) bool {
	names := slices.Sorted(maps.Keys(s.points))
	age := s.points[names[len(names)-1]].Created.Sub(c.Created)
	return age > s.keeps(where) && s.leastAge(c) < s.keeps(where)
}

// hasPoint reports whether a copy claims a recovery point, and the increments of its chain before it.
func (m model) hasPoint(where string, point claim) bool {
	for name, p := range m.points {
		if name > point.name || p.Content.Full != point.Content.Full {
			continue
		}
		if c, ok := m.claims[where+name]; !ok || c.isOver || c.Content == nil {
			return false
		}
	}
	return true
}

// holders returns those of some copies that claim a recovery point.
func (m model) holders(point claim, copies []string) (all []string) {
	for _, where := range copies {
		if m.hasPoint(where, point) {
			all = append(all, where)
		}
	}
	return all
}

// gap is a recovery point that a copy must have, and does not claim.
type gap struct {
	where   string
	point   claim
	why     string   // the copy's policy retains it
	sources []string // the holders without a harmed file
}

// needsKey reports whether only recovery.key reads the source.
func (g gap) needsKey() bool { return slices.Equal(g.sources, []string{bucket}) }

// gaps returns the retained recovery points that the copies are missing, from the first chain of each on.
func (s *site) gaps() (all []gap) {
	names := slices.Sorted(maps.Keys(s.points))
	for _, where := range s.stores() {
		if s.first[where] == "" {
			continue
		}
		for _, name := range names {
			point := s.points[name]
			why := s.whyRetained(s.keeps(where), point, s.points[names[len(names)-1]])
			if why != "" && point.Content.Full.path() >= max(s.first[where], s.givenUp[where]) &&
				!s.hasPoint(where, point) {
				all = append(all, gap{where: where, point: point, why: why})
			}
		}
	}
	if all == nil {
		return nil
	}

	whole := slices.DeleteFunc(s.stores(), func(where string) bool { return len(s.harmed(where)) > 0 })
	for i, g := range all {
		all[i].sources = s.holders(g.point, whole)
	}
	return all
}

// owed returns the gaps that have no excuse. A copy is excused while it is down, nearly full or harmed, and while a
// source is down and the master can read no other. A point without a source is excused, unless a prune has removed the
// last one.
func (s *site) owed() []gap {
	return slices.DeleteFunc(s.gaps(), func(g gap) bool {
		if g.where == s.down || diskOf(g.where) == s.fullDisk || len(s.harmed(g.where)) > 0 {
			return true
		}
		if g.sources == nil {
			return s.lastPruned[g.where+g.point.name] == ""
		}
		isReadable := func(where string) bool { return where != bucket && where != s.down }
		return slices.Contains(g.sources, s.down) && !slices.ContainsFunc(g.sources, isReadable)
	})
}

// requireRetained is for a site that has had two calm days. Each copy must have what its policy retains. If that takes
// recovery.key, check must show the command, and the operator types it.
func (s *site) requireRetained() {
	owed := s.owed()
	s.failForGaps("after two calm days", slices.DeleteFunc(slices.Clone(owed), gap.needsKey))
	mayBeRetained := func(c claim) bool { return s.increments(c.where) != nil && s.leastAge(c) <= s.keeps(c.where) }
	if len(owed) == 0 && !slices.ContainsFunc(s.sealedGaps(s.ledger, s.stores()), mayBeRetained) {
		return
	}

	var result struct {
		Findings []struct{ Finding, Remedy string }
	}
	s.query(s.master, &result, "check")
	s.note("problems: %+v", result.Findings)
	asking := slices.DeleteFunc(result.Findings, func(f struct{ Finding, Remedy string }) bool {
		return !shipWithKey.MatchString(f.Remedy)
	})
	for _, g := range owed {
		namesCopy := func(f struct{ Finding, Remedy string }) bool {
			return regexp.MustCompile(s.nameOf(g.where)).MatchString(f.Finding)
		}
		if !slices.ContainsFunc(asking, namesCopy) {
			s.failForGaps("check does not name the copy and suggest ship --all with recovery.key, although", []gap{g})
		}
	}
	if len(asking) == 0 {
		return
	}

	s.typeCommand(s.master, command.FindString(shipWithKey.FindString(asking[0].Remedy)))
	s.observe()
	s.pass(time.Minute)
	s.failForGaps("after the step of check", s.owed())
}

// sealedGaps returns the points that some copies are missing, and that only the bucket has, whatever their age.
func (m model) sealedGaps(l ledger, copies []string) (all []claim) {
	for _, where := range copies {
		if l.first[where] == "" || where == bucket {
			continue
		}
		for _, point := range l.points {
			isOwed := point.Content.Full.path() >= max(l.first[where], l.givenUp[where])
			if isOwed && slices.Equal(m.holders(point, copies), []string{bucket}) {
				point.where = where
				all = append(all, point)
			}
		}
	}
	return all
}

var shipWithKey = regexp.MustCompile(`zodbrepl ship .*(--all.*--key|--key.*--all).*`)

// failForGaps fails unless there are none. It describes the newest missing point of each chain.
func (s *site) failForGaps(when string, gaps []gap) {
	var lines []string
	for i, g := range gaps {
		chain := g.point.Content.Full
		if i+1 < len(gaps) && gaps[i+1].where == g.where && gaps[i+1].point.Content.Full == chain {
			continue
		}
		source := fmt.Sprint("it is in ", s.holders(g.point, s.stores()))
		if g.sources == nil {
			source = "its last source was pruned in " + s.lastPruned[g.where+g.point.name]
		}
		lines = append(lines, fmt.Sprintf("%s (first chain %s) is missing the point %s (%s) of the chain %s (%s), "+
			"which %s; %s", g.where, s.first[g.where], g.point.name, g.point.Content.File, chain.path(),
			s.fileOf(chain), g.why, source))
	}
	if lines != nil {
		s.fail("no gaps: %s %s", when, strings.Join(lines, "\n"))
	}
}

// fileOf returns the name of a chain's full backup.
func (l ledger) fileOf(chain position) string {
	if full, ok := l.points[chain.path()]; ok {
		return full.Content.File
	}
	return "unknown"
}
