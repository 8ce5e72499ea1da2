package statediff

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"zodbrepl/internal/text/worddiff"
)

func (c *comparison) lists(keys []string, before, after *Value) {
	oldMarkup, wasSlate := slateMarkup(before)
	newMarkup, isSlate := slateMarkup(after)
	if wasSlate && isSlate && oldMarkup != newMarkup {
		c.strings(keys, oldMarkup, newMarkup)
		return
	}

	oldText, wasShort := shortList(before)
	newText, isShort := shortList(after)
	if wasShort && isShort && oldText != newText {
		c.add(keys, Difference{Kind: Changed, Old: oldText, New: newText})
		return
	}

	c.classes(keys, before, after)
	c.elements(keys, before.Entries, after.Entries)
}

// shortList returns a short list of simple values. People read that more easily than its changes.
func shortList(v *Value) (_ string, ok bool) {
	isComposed := func(e Entry) bool { return e.Value.Shape > String }
	if slices.ContainsFunc(v.Entries, isComposed) {
		return "", false
	}
	text, isCut := format(v, maxShort)
	return text, !isCut
}

// identity finds an element in another revision of its list.
type identity struct {
	id  string
	sum uint64
}

// identities returns the id of each element if the other list has that too, and else the sum of its value.
func identities(entries, other []Entry) []identity {
	isInOther := map[string]bool{}
	for _, e := range other {
		isInOther[e.ID] = e.ID != ""
	}

	all := make([]identity, len(entries))
	for i, e := range entries {
		if isInOther[e.ID] {
			all[i].id = e.ID
		} else {
			all[i].sum = e.Value.sum
		}
	}
	return all
}

const none = -1

// pairing says which elements of two lists belong together.
type pairing struct {
	source  []int  // for each new element, the index of the old one, or none
	isMoved []bool // for each new element
	isKept  []bool // for each old element
}

func (p pairing) join(old, current int) {
	p.source[current] = old
	p.isKept[old] = true
}

// pairElements pairs the elements that have kept their order, then those that have moved, and then those of one kind
// that have taken the place of each other.
func pairElements(before, after []Entry) pairing {
	p := pairing{slices.Repeat([]int{none}, len(after)), make([]bool, len(after)), make([]bool, len(before))}
	old := identities(before, after)
	current := identities(after, before)
	edits := worddiff.Align(old, current)

	gone := map[identity][]int{}
	var previous worddiff.Edit
	for _, e := range append(slices.Clip(edits), worddiff.Edit{Start: len(before)}) {
		for k := range e.Start - previous.End {
			p.join(previous.End+k, previous.NewEnd+k)
		}
		for i := e.Start; i < e.End; i++ {
			gone[old[i]] = append(gone[old[i]], i)
		}
		previous = e
	}

	for j, id := range current {
		if p.source[j] == none && len(gone[id]) > 0 {
			p.join(gone[id][0], j)
			p.isMoved[j] = true
			gone[id] = gone[id][1:]
		}
	}

	for _, e := range edits {
		p.pairReplaced(e, before, after)
	}
	return p
}

// pairReplaced pairs the remaining elements of an edit in their order, if they are of one kind.
func (p pairing) pairReplaced(e worddiff.Edit, before, after []Entry) {
	type kind struct {
		shape            Shape
		class, blockType string
	}
	kindOf := func(v *Value) kind { return kind{v.Shape, v.Class, v.text("@type")} }

	waiting := map[kind][]int{}
	for i := e.Start; i < e.End; i++ {
		if k := kindOf(before[i].Value); !p.isKept[i] {
			waiting[k] = append(waiting[k], i)
		}
	}
	for j := e.NewStart; j < e.NewEnd; j++ {
		if k := kindOf(after[j].Value); p.source[j] == none && len(waiting[k]) > 0 {
			p.join(waiting[k][0], j)
			waiting[k] = waiting[k][1:]
		}
	}
}

// elements names a removed element by its old place, and any other by its new place.
func (c *comparison) elements(keys []string, before, after []Entry) {
	p := pairElements(before, after)
	place := func(entries []Entry, i int) string { return cmp.Or(entries[i].Key, strconv.Itoa(i)) }

	for i, e := range before {
		if !p.isKept[i] {
			c.values(with(keys, place(before, i)), e.Value, nil)
		}
	}

	var renamed []int
	for j, e := range after {
		i := p.source[j]
		at := with(keys, place(after, j))
		if i == none {
			c.values(at, nil, e.Value)
			continue
		}

		if p.isMoved[j] {
			value, _ := format(e.Value, maxShort)
			c.add(at, Difference{Kind: Moved, Note: fmt.Sprintf("from [%s]: %s", place(before, i), value)})
		}
		c.values(at, before[i].Value, e.Value)
		if before[i].ID != e.ID {
			renamed = append(renamed, j)
		}
	}

	if len(renamed) > 1 { // a client may give each block a new id
		note := fmt.Sprintf("%d blocks have a new id", len(renamed))
		c.add(with(keys, "(id)"), Difference{Kind: Changed, Note: note})
	} else if renamed != nil {
		j := renamed[0]
		c.add(with(with(keys, place(after, j)), "(id)"), Difference{Kind: Changed,
			Old: fmt.Sprintf("%.200q", before[p.source[j]].ID), New: fmt.Sprintf("%.200q", after[j].ID)})
	}
}
