package inventory

import (
	"context"
	"strings"
	"sync"

	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// candidates are the items of the first file's Map that may match, or need a note.
type candidates struct {
	top *graph.Found // nil: that file does not have the object of the request

	mu      sync.Mutex
	byName  []wordSet
	byState []wordSet
	isPlone []bool
}

// watch makes the survey of the first file note the candidates, on all cores.
func (s *finder) watch(o *graph.MapOptions, found *graph.Found) {
	if found == nil {
		return
	}
	c := &s.candidates
	c.top = found
	c.byName = make([]wordSet, s.file.Slots())
	c.byState = make([]wordSet, s.file.Slots())
	c.isPlone = make([]bool, s.file.Slots())
	if found.Path == "" {
		s.Answer.Warn("no folder has %s, so its items count as current even if it was deleted", s.Answer.Name())
	} else if found.Removal == nil {
		o.Within = &found.Location
	}

	o.Attributes = append([]string{graph.FileNameAttribute}, titleAttributes...)
	o.Named = func(slot graph.Slot, name string) {
		if inID := s.query.words.setIn(spellingsOfID(name)); inID != 0 {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.byName[slot] |= inID
		}
	}
	survey := o.Item
	o.Item = func(v graph.View, slot graph.Slot, r graph.Record, x graph.Value) {
		c.isPlone[slot] = isPloneContent(x)
		c.byState[slot] = s.query.wordsInState(v, r, x, found.IsZope)
		if x.Class() == graph.MountPoint {
			c.byState[slot] = s.query.words.fullSet()
		}
		survey(v, slot, r, x)
	}
}

// addCurrent adds the candidates below the object of the request that match: Plone's content before all others, and
// the outer ones first. It returns how many candidates the limit has left unread.
func (s *finder) addCurrent(ctx context.Context) (unread int) {
	c := &s.candidates
	if c.top == nil || s.items == nil || !s.isSurveyed(c.top.OID) {
		return 0
	}

	isBelow := s.items.Below(s.items.Slot(c.top.OID))
	for _, isPlone := range []bool{true, false} {
		for _, slot := range s.items.Order {
			isCandidate := c.byName[slot]|c.byState[slot] == s.query.words.fullSet()
			if !isCandidate || !isBelow[slot] || c.isPlone[slot] != isPlone || s.items.Roles[slot] != graph.Item {
				continue
			}
			if s.current.isFull || ctx.Err() != nil {
				unread++
			} else {
				s.addCandidate(ctx, slot)
			}
		}
	}
	return unread
}

func (s *finder) addCandidate(ctx context.Context, slot graph.Slot) {
	item := sighting{Item: browse.Item{OID: s.items.OID(slot)}, view: s.file.View}
	var err error
	item.Path, err = s.items.Path(ctx, slot)
	if err == nil {
		item.state, err = item.view.Walk(ctx).Object(item.OID)
	}
	if err != nil {
		s.Answer.AddProblem(item.Path, err)
		return
	}

	item.Name = item.Path[strings.LastIndex(item.Path, "/")+1:]
	s.add(ctx, &s.current, item)
}
