package classes

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"zodbrepl/restore/browse/graph"
)

// Count is how many records name a class.
type Count struct {
	Class         string `json:"class,omitempty"`
	Records       int    `json:"record_count"` // the sum of the others
	Content       int    `json:"content_count"`
	Registrations int    `json:"registration_count"`
	Versions      int    `json:"version_count"`
	Garbage       int    `json:"garbage_count"`
	Unknown       int    `json:"unknown_count"`
}

// byUse has a number of records for each Use.
type byUse [Unknown + 1]int

func (c *Count) add(n byUse) {
	for _, records := range n {
		c.Records += records
	}
	c.Content += n[Content]
	c.Registrations += n[Registration]
	c.Versions += n[Version]
	c.Garbage += n[Garbage]
	c.Unknown += n[Unknown]
}

// maxClasses is how many classes are told apart. Further ones are counted together, as otherClasses.
const (
	maxClasses   = 20_000
	otherClasses = "(others)"
)

// tally has the counts by class.
type tally map[string]*Count

// add counts records that have the same list of classes.
func (t tally) add(list string, n byUse) {
	if n == (byUse{}) {
		return
	}

	hasOther := false
	for _, class := range splitList(list) {
		if t[class] == nil && len(t) >= maxClasses {
			hasOther = true
			continue
		}
		t.of(class).add(n)
	}
	if hasOther {
		t.of(otherClasses).add(n)
	}
}

func (t tally) of(class string) *Count {
	if t[class] == nil {
		own := strings.Clone(class) // so that the count does not keep the whole list in memory
		t[own] = &Count{Class: own}
	}
	return t[class]
}

// sorted returns the counts, the largest first.
func (t tally) sorted() (all []Count) {
	for _, c := range t {
		all = append(all, *c)
	}
	slices.SortFunc(all, func(a, b Count) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Class, b.Class))
	})
	return all
}

// MaxRecords is how many records of each Use get rows: those nearest to the root.
const MaxRecords = 500

// count sets the counts of a result, and returns the objects that get rows.
func (s *Search) count(ctx context.Context, m *graph.Map, zones []zone, result *Result) ([]graph.Slot, error) {
	var isBelow []bool
	if s.within != nil {
		isBelow = m.Below(m.Slot(s.within.OID))
	}

	var listed []graph.Slot
	var total byUse
	classes := tally{}
	ofList := make([]byUse, len(s.lists))
	for slot := range s.candidates(m) {
		list := s.listOf[slot]
		reread := ""
		if list == notKept {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			reread = s.reread(m, slot)
			if reread == "" {
				continue
			}
		}
		if isBelow != nil && !isBelow[slot] {
			result.Outside++
			continue
		}

		use := useOf(m, zones, slot)
		total[use]++
		if total[use] <= MaxRecords {
			listed = append(listed, slot)
		}
		if list == notKept {
			var one byUse
			one[use] = 1
			classes.add(reread, one)
		} else {
			ofList[list-firstList][use]++
		}
	}

	for i, list := range s.lists {
		classes.add(list, ofList[i])
	}
	result.Total.add(total)
	result.Classes = classes.sorted()
	return listed, nil
}

// candidates iterates over the objects that name a class or must be read again, those nearest to the root first.
func (s *Search) candidates(m *graph.Map) iter.Seq[graph.Slot] {
	return func(yield func(graph.Slot) bool) {
		for _, slot := range m.Order {
			if s.listOf[slot] != noClass && !yield(slot) {
				return
			}
		}
		for slot, list := range s.listOf {
			if list != noClass && m.Roles[slot] == graph.Unclaimed && !yield(graph.Slot(slot)) {
				return
			}
		}
	}
}

// reread returns the matching classes of an object, "" if it has none or cannot be read.
func (s *Search) reread(m *graph.Map, slot graph.Slot) string {
	scanner := s.scanners.Get().(*scanner)
	defer s.scanners.Put(scanner)

	r, err := m.Load(m.OID(slot))
	if err != nil {
		s.problem(err)
		return ""
	}
	if err := scanner.scan(r, false); err != nil {
		s.problem(err)
	}
	return string(scanner.matching)
}
