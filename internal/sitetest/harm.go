package sitetest

import (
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
)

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
	switch h {
	case cutShort:
		f.Content = f.Content[:at]
	case changed:
		bits := [...]byte{0xff, 1}[at%2] // one bit may leave an entry valid
		f.Content = f.Content[:at] + string([]byte{f.Content[at] ^ bits}) + f.Content[at+1:]
	case frozen:
		f.Frozen = true
	case unlocked:
		f.LockedUntil = time.Time{}
	}
	if s.put(n.path(), f); h == removed {
		s.remove(n.path())
	}
	s.isDisturbed, s.hasOrphans = true, s.hasOrphans || n.describesOthers()
	s.scan()
	return injury{n, h, was}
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
	case i.harm == changed, isLive(i.where) && i.name != "Data.fs":
		return byVerify
	}
	return byAudit
}
