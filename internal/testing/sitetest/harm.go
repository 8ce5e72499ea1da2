package sitetest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

type harm string

const (
	removed  harm = "removed"
	cutShort harm = "short"
	changed  harm = "changed"
	frozen   harm = "frozen"
	unlocked harm = "unlocked"

	// These leave nothing that shows what the file was. Only the table has them.
	emptied     harm = "emptied"
	overwritten harm = "overwritten"

	// These are two of the harms that digits returns.
	redated  harm = "~created_at"
	rehashed harm = "~content.blobs.sha256"
)

func (h harm) isDigit() bool { return h[0] == '~' }

// unconfirmed are the values of which two copies without records may not show which is right.
const unconfirmed = "(created_at|version|reason|inode|device)"

// isTie matches the name of an entry with such a harm. A pruned entry may have changed the host or path of the first.
var isTie = regexp.MustCompile(`(` + unconfirmed + `|-0+~(host|path))$`)

var member = regexp.MustCompile(`(?m)^( +)"(\w+)": (?:.*(\d)|.*([a-z]))?`)

// digits returns a harm for each value in an entry, with the place of the digit or letter that it changes. Most leave
// the entry valid.
func digits(entry string) map[harm]int {
	all, names := map[harm]int{}, []string{}
	for _, m := range member.FindAllStringSubmatchIndex(entry, -1) {
		names = append(names[:min(len(names), (m[3]-m[2])/2-1)], entry[m[4]:m[5]])
		if at := max(m[6], m[8]); at > 0 {
			all[harm("~"+strings.Join(names, "."))] = at
		}
	}
	return all
}

// harmsOf returns the harms that a file can suffer.
func (s *site) harmsOf(n need) []harm {
	all := []harm{removed}
	if s.files[n.path()].Content != "" {
		all = append(all, cutShort, changed)
	}
	if n.where == bucket {
		all = append(all, frozen)
	}
	if n.isLocked {
		all = append(all, unlocked)
	}
	return all
}

// injury is a harm that a file has suffered.
type injury struct {
	need
	harm harm
	was  file
}

// injure harms a file at a fraction of its size.
func (s *site) injure(n need, h harm, fraction float64) injury {
	was := s.files[n.path()]
	f, at := was, int(fraction*float64(len(was.Content)))
	s.note("HARM: %s is %s (byte %d of %d)", n.path(), h, at, len(f.Content))
	if h.isDigit() {
		at = digits(f.Content)[h]
		f.Content = f.Content[:at] + string(f.Content[at]^1) + f.Content[at+1:]
	}
	switch h {
	case cutShort:
		f.Content = f.Content[:at]
	case changed:
		bits := [...]byte{0xff, 1}[at%2] // one bit may leave an entry valid
		f.Content = f.Content[:at] + string([]byte{f.Content[at] ^ bits}) + f.Content[at+1:]
	case emptied:
		f.Content = ""
	case overwritten:
		f.Content = strings.Repeat("x", len(f.Content))
	case frozen:
		f.Frozen = true
	case unlocked: // no lock can be shortened: the object was written again
		f.LockedUntil = time.Time{}
		f.Written = time.Now()
	}
	if s.put(n.path(), f); h == removed {
		s.remove(n.path())
	}
	s.noteHarm(n.where)
	s.hasOrphans = s.hasOrphans || n.describesOthers()
	s.scan()
	return injury{n, h, was}
}

func (s *site) noteHarm(where string) {
	s.isDisturbed = true
	s.harmedAt[where] = append(s.harmedAt[where], time.Now())
}

// examination is what has to notice an injury.
type examination int

const (
	byAudit     examination = iota // within a day
	byVerify                       // of the schedule
	byKeyHolder                    // verify with recovery.key
)

func (i injury) noticed() examination {
	switch {
	case i.harm == changed && i.isSealed() && !strings.HasSuffix(i.name, ".fsz"):
		return byKeyHolder
	case i.harm == changed, i.harm == overwritten, i.harm.isDigit():
		return byVerify
	}
	return byAudit
}

// oldestChain returns the files that only the oldest chain of a copy needs, unless it is the newest.
func (s *site) oldestChain(where string) []need {
	all := s.increments(where)
	for _, c := range all {
		if c.Content.Full != all[0].Content.Full {
			return s.chainsBefore(where, c.Content.Full)
		}
	}
	return nil
}

// chainsBefore returns the files of a copy that only the chains before one need, with their entries. With the
// beginnings of the epochs before that chain, that is what find -mtime -delete takes.
func (s *site) chainsBefore(where string, chain position) []need {
	all, kept := s.increments(where), map[string]string{}
	for _, c := range all {
		if c.Content.Full.path() >= chain.path() {
			maps.Copy(kept, c.needs)
			kept[fmt.Sprintf("log/%05d-%010d", c.Epoch, 0)] = ""
		}
	}
	return slices.DeleteFunc(s.needs(where), func(n need) bool {
		_, isKept := kept[n.name]
		return isKept || strings.HasPrefix(n.name, "log/") && n.name < fmt.Sprintf("log/%05d", all[0].Epoch)
	})
}
