package statediff

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/worddiff"
)

// Difference is a value that differs between two states. Its old and new value are for people, and absent if the state
// has no such value or if Segments has the change.
type Difference struct {
	Attribute string `json:"changed_attribute"`
	// Keys lead from the attribute to the value: keys of mappings, indexes of lists, and blocks of a page.
	Keys     []string           `json:"value_keys,omitempty"`
	Kind     string             `json:"difference_kind"`
	Old      string             `json:"old_value,omitempty"`
	New      string             `json:"new_value,omitempty"`
	Segments []worddiff.Segment `json:"segments,omitempty"`
	Note     string             `json:"difference_note,omitempty"`
	// IsShortened reports that a limit has left out a part of the change.
	IsShortened bool `json:"is_shortened,omitempty"`
	// Commands write the old and the new version of the attribute. The caller makes them of OldField and NewField,
	// which are set on the last difference of an attribute whose change is not shown in full.
	Commands []string `json:"commands,omitempty"`
	OldField Field    `json:"-"`
	NewField Field    `json:"-"`
	Err      error    `json:"-"` // why the kind is Unknown

	hidesContent bool // only dump shows what has changed
}

// The kinds of a Difference.
const (
	Added     = "added"
	Removed   = "removed"
	Changed   = "changed"
	Moved     = "moved"     // within a list
	Rewritten = "rewritten" // a transaction has stored the same value again
	Omitted   = "omitted"   // it stands for the further differences of its attribute
	Unknown   = "unknown"   // a value could not be read, or is too large
)

// Name returns the attribute with the keys, as in __ac_local_roles__[editor].
func (d Difference) Name() string {
	if len(d.Keys) == 0 {
		return d.Attribute
	}
	return d.Attribute + "[" + strings.Join(d.Keys, "][") + "]"
}

// size estimates the bytes that a difference takes in the output.
func (d Difference) size() int {
	size := 50 + len(d.Name()) + len(d.Old) + len(d.New) + len(d.Note)
	for _, s := range d.Segments {
		size += len(s.Text)
	}
	return size
}

// The limits of the result of Compare. The last difference may exceed a size.
const (
	MaxDifferences   = 50        // of one attribute
	MaxAttributeSize = 32 << 10  // of the differences of one attribute, in bytes
	MaxSize          = 128 << 10 // of all differences
)

// Compare returns the differences by attribute, and the number of further attributes that differ. For the first
// revision of an item, before is empty.
func Compare(before, after *State) (all []Difference, omitted int) {
	old, current := before.mapping(), after.mapping()
	isLayoutImplied := isInBlocks(old, current)
	old, current = arrangeBoth(old, current)

	size := 0
	for _, p := range pairsOf(before.with(old), after.with(current)) {
		if p.isSame() || p.name == layoutKey && isLayoutImplied {
			continue
		}
		if size >= MaxSize {
			omitted++
			continue
		}

		for _, d := range p.compare() {
			size += d.size()
			all = append(all, d)
		}
	}
	return all, omitted
}

// mapping returns the attributes as the entries of a value.
func (s *State) mapping() *Value {
	v := &Value{Shape: Mapping, Entries: make([]Entry, len(s.Attributes))}
	for i, a := range s.Attributes {
		v.Entries[i] = Entry{Key: a.Name, ID: a.Name, Value: a.Value}
	}
	return v
}

// with returns the state with the values of a changed copy of its mapping.
func (s *State) with(mapping *Value) *State {
	with := &State{Attributes: slices.Clone(s.Attributes), IsCut: s.IsCut}
	for i, e := range mapping.Entries {
		with.Attributes[i].Value = e.Value
	}
	return with
}

// pair is an attribute in both states. Its value is nil in a state that does not have it.
type pair struct {
	name          string
	before, after Attribute
}

// pairsOf returns the attributes of two states by name. Names may repeat: the keys 1 and "1" of a mapping have one.
func pairsOf(before, after *State) (pairs []pair) {
	unpaired := map[string][]int{}
	for i, a := range before.Attributes {
		unpaired[a.Name] = append(unpaired[a.Name], i)
		pairs = append(pairs, pair{name: a.Name, before: a})
	}

	lastOld, lastNew := -1, len(pairs) // the pairs up to these indexes are within the keys that both states have read
	for _, a := range after.Attributes {
		indexes := unpaired[a.Name]
		if len(indexes) == 0 {
			pairs = append(pairs, pair{name: a.Name, after: a})
			continue
		}
		pairs[indexes[0]].after = a
		unpaired[a.Name] = indexes[1:]
		lastOld = indexes[0]
		lastNew = len(pairs)
	}

	// An entry after the last key that a cut state has read may exist there too. The caller reports that limit.
	if before.IsCut {
		pairs = pairs[:lastNew]
	}
	if after.IsCut {
		pairs = slices.Delete(pairs, lastOld+1, len(before.Attributes))
	}

	before.addUnreadAnnotations(pairs, func(p *pair) *Attribute { return &p.before })
	after.addUnreadAnnotations(pairs, func(p *pair) *Attribute { return &p.after })
	slices.SortStableFunc(pairs, func(a, b pair) int { return cmp.Compare(a.name, b.name) })
	return pairs
}

// addUnreadAnnotations marks the annotations that seem absent as unread, if their holder is.
func (s *State) addUnreadAnnotations(pairs []pair, side func(*pair) *Attribute) {
	const holderName = "__annotations__"
	holder := s.mapping().Get(holderName)
	if !holder.is(Unread) {
		return
	}
	for i := range pairs {
		if a := side(&pairs[i]); a.Value == nil && strings.HasPrefix(pairs[i].name, holderName+"[") {
			a.Value = holder
		}
	}
}

func (p pair) isSame() bool {
	isWritten := p.before.Digest != p.after.Digest && p.before.Digest != 0 && p.after.Digest != 0
	return isEqual(p.before.Value, p.after.Value) && !isWritten
}

func isEqual(a, b *Value) bool { return a != nil && b != nil && a.sum == b.sum }

// compare returns at least one difference.
func (p pair) compare() []Difference {
	c := comparison{attribute: p.name}
	if p.name == "workflow_history" {
		c.reviewStates(p.before.Value, p.after.Value)
	}
	c.values(nil, p.before.Value, p.after.Value)

	switch {
	case c.omitted > 0:
		c.all = append(c.all, Difference{Attribute: p.name, Kind: Omitted, IsShortened: true,
			Note: fault.Count(c.omitted, "further difference") + " left out: " + attributeLimits})
	case c.all == nil && p.after.Value.isPartial:
		c.unknown(nil, p.after.Value.firstError())
	case c.all == nil:
		c.add(nil, Difference{Kind: Rewritten})
	}

	isIncomplete := func(d Difference) bool { return d.IsShortened || d.hidesContent || d.Kind == Unknown }
	if slices.ContainsFunc(c.all, isIncomplete) {
		last := &c.all[len(c.all)-1]
		last.OldField = p.before.Field
		last.NewField = p.after.Field
	}
	return c.all
}

var attributeLimits = fmt.Sprintf("an attribute gets at most %d, and %d KiB", MaxDifferences, MaxAttributeSize>>10)

// reviewStates reports the current state of each workflow. Plone keeps it in the last entry of the workflow's history.
func (c *comparison) reviewStates(before, after *Value) {
	current := func(history *Value) *Value {
		if !history.is(List) || len(history.Entries) == 0 {
			return nil
		}
		return history.Entries[len(history.Entries)-1].Value.Get("review_state")
	}
	if !before.is(Mapping) || !after.is(Mapping) {
		return
	}

	for _, workflow := range after.Entries {
		old := current(before.Get(workflow.ID))
		if state := current(workflow.Value); old != nil && state != nil {
			c.values([]string{workflow.Key, "review_state"}, old, state)
		}
	}
}
