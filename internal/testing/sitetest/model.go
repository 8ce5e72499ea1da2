package sitetest

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// model knows the right bytes.
type model struct {
	ledger
	db       database
	states   map[string]database  // all that the master has had, by end hash
	claims   map[string]claim     // by the path of the entry
	retained map[string]time.Time // the payloads, and until when some file must have each
	wholes   map[string]string    // the whole file for each patch that the master has made
	patched  map[string]bool      // the targets that have had a patch
}

func newModel() model {
	return model{ledger: newLedger(), states: map[string]database{}, claims: map[string]claim{},
		retained: map[string]time.Time{}, wholes: map[string]string{}, patched: map[string]bool{}}
}

func (m model) clone() model {
	return model{m.ledger.clone(), m.db, maps.Clone(m.states), maps.Clone(m.claims), maps.Clone(m.retained),
		maps.Clone(m.wholes), maps.Clone(m.patched)}
}

// claim is an entry that has appeared in a copy. It lasts until the copy marks it as pruned, also if its file is lost.
type claim struct {
	entry
	where, name string
	needs       map[string]string // the plain content of its files, by their names in the copy
	isOver      bool              // pruned, or given up in a failover
}

type position struct{ Epoch, Number int }

const maxEpoch = 99999

func (p position) path() string { return fmt.Sprintf("log/%05d-%010d", p.Epoch, p.Number) }

type entry struct {
	position
	Previous position
	Kind     string
	Created  time.Time `json:"created_at"`
	Content  *struct {
		Full            position
		File            string
		Start, Position int
		EndHash         string `json:"end_hash"`
		Blobs           struct{ File string }
		Patch           *struct {
			Base position `json:"base_entry"`
			End  struct {
				Hash string `json:"end_hash"`
			} `json:"base_end"`
		}
	}
}

var (
	entryPath  = regexp.MustCompile(`^(\w+/(?:repository/)?)(log/\d{5}-\d{10})$`)
	prunedPath = regexp.MustCompile(`^(\w+/(?:repository/)?)pruned/([\d-]+)_([\d-]+)$`)
)

// observe takes note of what commands have done.
func (s *site) observe() {
	was, gaps := s.files, s.gaps()
	s.scan()
	maps.DeleteFunc(s.claims, func(_ string, c claim) bool { return s.hasGivenWay(c) })
	for _, c := range s.claims {
		for name, plain := range c.needs {
			old, now := was[c.where+name], s.files[c.where+name]
			if !c.isOver && s.holds(old, plain) && now.decoded != nil && now.plain != plain && now.plain != old.plain {
				s.fail("last copy: the good %s was replaced by other bytes", c.where+name)
			}
		}
	}
	if lost := s.lostBetween(was, s.files); lost != nil {
		s.fail("last copy: no file has %s any more", lost)
	}
	for _, path := range slices.Sorted(maps.Keys(s.files)) { // the repositories first, which have the whole files
		if _, isKnown := s.claims[path]; !isKnown && strings.Contains(path, "/log/") {
			if m := entryPath.FindStringSubmatch(path); m != nil {
				c := s.newClaim(m[1], m[2])
				c.isOver = c.Content != nil && s.isMarked(c)
				s.claims[path] = c
			}
		}
	}
	s.renewClaims(was)
	for path := range s.files {
		if strings.Contains(path, "/pruned/") {
			if m := prunedPath.FindStringSubmatch(path); m != nil {
				s.notePruned(m[1], "log/"+m[2], "log/"+m[3])
			}
		}
	}
	for _, c := range s.claims { // no mark names an entry that was lost before a prune removed its file
		if c.Content == nil || c.isOver || was[c.where+c.name].decoded != nil {
			continue
		}
		if file := c.where + c.Content.File; was[file].decoded != nil && s.files[file].decoded == nil && s.isGone(c) {
			s.notePruned(c.where, c.name, c.name)
		}
	}
	for _, c := range s.claims {
		if c.Number == 0 {
			s.endClaims(func(o claim) bool { return o.Epoch == c.Previous.Epoch && o.Number > c.Previous.Number })
		}
	}
	s.notePoints(gaps)
	s.requireSources(was)
	s.requireBases()
	s.requireReserve(was)
}

// renewClaims is for increments that were given up as lost, and that the audit has restored. A host that becomes the
// master again may still have them. It is also for those whose mark is gone, and whose files have arrived.
func (s *site) renewClaims(was map[string]file) {
	for path, c := range s.claims {
		if !c.isOver || c.Content == nil || !s.holds(s.files[path], c.needs[c.name]) || s.isMarked(c) {
			continue
		}
		if was[path].decoded == nil || s.hasFiles(c, s.files) {
			c.isOver = false
			s.claims[path] = c
		}
	}
}

// hasFiles reports whether a copy has all that an increment needs.
func (m model) hasFiles(c claim, files map[string]file) bool {
	for name, plain := range c.needs {
		if !m.holds(files[c.where+name], plain) {
			return false
		}
	}
	return true
}

// hasGivenWay reports whether a closing entry has been replaced by the increment of its name. A new disk has the
// earlier epochs closed without their increments, until the audit copies those.
func (s *site) hasGivenWay(closing claim) bool {
	now := s.files[closing.where+closing.name]
	if closing.Kind != "closed" || now.decoded == nil {
		return false
	}
	for _, c := range s.claims {
		isKept := c.Content != nil && c.name == closing.name && !c.isOver
		if isKept && c.needs[c.name] == now.plain {
			return true
		}
	}
	return false
}

// requireSources fails if a file that the copy with the longer retention lacks has just left all the others. The
// master's key cannot see a changed byte in every file, and a copy that is down holds only what it was never sent.
func (s *site) requireSources(was map[string]file) {
	if s.longer == "" || s.longer == s.down {
		return
	}
	for _, n := range s.harmed(s.longer) {
		isIn := func(files map[string]file) bool {
			return slices.ContainsFunc(s.stores(), func(where string) bool {
				return s.holds(files[where+n.name], n.plain)
			})
		}
		isHidden := (injury{need: n, harm: s.harmOf(n)}).noticed() == byKeyHolder
		if isIn(was) && !isIn(s.files) && !isHidden {
			s.fail("last copy: %s is %s, and its source was removed", n.path(), s.harmOf(n))
		}
	}
}

// lostBetween returns the retained payloads that some file had, and that none has now.
func (m model) lostBetween(was, now map[string]file) (lost []string) {
	left := stock(now)
	for p := range stock(was) {
		if !left[p] && m.retained[p].After(time.Now()) {
			lost = append(lost, p)
		}
	}
	return lost
}

// stock returns the payloads that some file has.
func stock(files map[string]file) map[string]bool {
	all := map[string]bool{}
	for _, f := range files {
		for _, p := range f.payloads {
			all[p] = true
		}
	}
	return all
}

// newClaim compares a new increment with the model. Other copies of its entry must then have the same files.
func (s *site) newClaim(where, name string) claim {
	text := s.files[where+name].plain
	for _, c := range s.claims {
		if c.needs[name] == text {
			c.where, c.isOver = where, false
			return c
		}
	}
	c := claim{where: where, name: name, needs: map[string]string{name: text}}
	if err := json.Unmarshal([]byte(text), &c.entry); err != nil {
		s.fail("truth: the new entry %s: %v", where+name, err)
	}
	if c.Content == nil {
		return c
	}
	need := func(name string) (raw string) {
		f, ok := s.files[where+name]
		if !ok {
			s.fail("truth: the new entry %s has no %s", where+c.name, name)
		}
		c.needs[name] = f.plain
		return f.raw
	}
	in := c.Content
	db, ok := s.states[in.EndHash]
	want := db.bytes()
	if !ok && s.isDisturbed && strings.Contains(text, "contains damage") { // no good bytes were to be had
		db, want, ok = s.db, s.files[s.master+live+"Data.fs"].Content, true
		s.states[in.EndHash], s.damagedFulls = db, append(s.damagedFulls, in.File)
	}
	if !ok || in.Start < in.Position && need(in.File) != want[in.Start:] {
		s.fail("truth: the new entry %s has bytes that were never committed", where+name)
	}
	if in.Patch != nil {
		s.notePatch(c, want)
	}
	if in.Blobs.File != "" {
		need(in.Blobs.File)
	}
	maps.Copy(c.needs, db.blobs(storedBlob))
	return c
}

// isMarked reports whether a mark of a prune covers an entry. A repository that continues the log of a target may get
// the last entry in that way, without its files.
func (s *site) isMarked(c claim) bool {
	for path := range s.files {
		if strings.HasPrefix(path, c.where+"pruned/") {
			if m := prunedPath.FindStringSubmatch(path); m != nil && "log/"+m[2] <= c.name && c.name <= "log/"+m[3] {
				return true
			}
		}
	}
	return false
}

// notePruned ends the claims in a range, which the retention policy must have given up.
func (s *site) notePruned(where, first, last string) {
	s.endClaims(func(c claim) bool {
		isPruned := c.where == where && first <= c.name && c.name <= last
		if !isPruned && c.where == where && c.Content != nil && s.files[where+c.name].Content == "" {
			full := c.Content.Full.path()
			isPruned = first <= full && full <= last // no mark names an entry that was lost before
		}
		if isPruned && c.Content != nil {
			if db := s.states[c.Content.EndHash]; db[len(db)-1].tid > tidAt(time.Now().Add(-s.keeps(where))) {
				s.fail("last copy: %s is pruned, although the policy retains it", where+c.name)
			}
		}
		return isPruned
	})
}

// accept takes the repository's form of an entry for the right one, as the operator has decided.
func (s *site) accept(name string) {
	for path, c := range s.claims {
		if c.name == name {
			c.needs = maps.Clone(c.needs)
			c.needs[name] = s.files[s.master+repository+name].plain
			s.claims[path] = c
		}
	}
}

func (m model) endClaims(ends func(claim) bool) {
	for path, c := range m.claims {
		if !c.isOver && ends(c) {
			c.isOver = true
			m.claims[path] = c
		}
	}
}

// increments returns those that a copy claims, the oldest first.
func (m model) increments(where string) (all []claim) {
	for _, c := range m.claims {
		if c.where == where && !c.isOver && c.Content != nil {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b claim) int { return strings.Compare(a.name, b.name) })
	return all
}

// newestChain returns the position of the newest full backup of a copy.
func (m model) newestChain(where string) position {
	all := m.increments(where)
	return all[len(all)-1].Content.Full
}
