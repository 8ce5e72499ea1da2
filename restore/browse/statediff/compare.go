package statediff

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"zodbrepl/internal/text/worddiff"
)

// comparison gathers the differences of one attribute.
type comparison struct {
	attribute string
	all       []Difference
	size      int
	omitted   int
}

// isFull reports whether the next difference is left out, and counts it then.
func (c *comparison) isFull() bool {
	if len(c.all) < MaxDifferences && c.size < MaxAttributeSize {
		return false
	}
	c.omitted++
	return true
}

func (c *comparison) add(keys []string, d Difference) {
	if c.isFull() {
		return
	}
	d.Attribute = c.attribute
	d.Keys = keys
	c.size += d.size()
	c.all = append(c.all, d)
}

func (c *comparison) unknown(keys []string, err error) {
	c.add(keys, Difference{Kind: Unknown, Note: err.Error(), Err: err})
}

var errNoPart = errors.New("the object is a part of the item in only one of the two revisions, or was not read")

// values adds the differences between two values, of which one may be absent.
func (c *comparison) values(keys []string, before, after *Value) {
	switch {
	case isEqual(before, after):
	case before.is(Summary) || after.is(Summary):
		c.add(keys, Difference{Kind: kindOf(before, after), Note: cmp.Or(after, before).Text})
	case before.is(Unread):
		c.unknown(keys, before.Err)
	case after.is(Unread):
		c.unknown(keys, after.Err)
	case before == nil || after == nil:
		c.whole(keys, before, after)
	case before.OID != 0 && before.OID == after.OID && before.is(Reference) != after.is(Reference):
		c.unknown(keys, errNoPart)
	case before.Shape != after.Shape:
		c.whole(keys, before, after)
	case before.Shape == String:
		c.strings(keys, before.Text, after.Text)
	case before.Shape == File:
		c.files(keys, before, after)
	case before.Shape == Mapping:
		c.classes(keys, before, after)
		c.mappings(keys, before, after)
	case before.Shape == List:
		c.lists(keys, before, after)
	default:
		c.scalars(keys, before, after)
	}
}

func kindOf(before, after *Value) string {
	switch {
	case before == nil:
		return Added
	case after == nil:
		return Removed
	}
	return Changed
}

// whole reports the values themselves.
func (c *comparison) whole(keys []string, before, after *Value) {
	if c.isFull() {
		return
	}
	d := Difference{Kind: kindOf(before, after)}
	show := func(v *Value) string {
		if v == nil {
			return ""
		}
		text, isCut := format(v, MaxValue)
		d.IsShortened = d.IsShortened || isCut
		if v.isPartial {
			d.Err = v.firstError()
		}
		return text
	}
	d.Old = show(before)
	d.New = show(after)

	if d.Err != nil {
		d.Note = d.Err.Error()
		d.hidesContent = true
	} else if d.IsShortened {
		d.Note = fmt.Sprintf("a value is shortened to %d bytes", MaxValue)
	}
	c.add(keys, d)
}

func (c *comparison) scalars(keys []string, before, after *Value) {
	d := Difference{Kind: Changed, Old: before.Text, New: after.Text}
	if d.Old == d.New && before.Exact != after.Exact {
		d.Old = cmp.Or(before.Exact, d.Old)
		d.New = cmp.Or(after.Exact, d.New)
	} else if d.Old == d.New {
		d.Note = "they are stored in different forms"
	}
	c.add(keys, d)
}

// maxShort is the size up to which two strings or lists are shown whole, in bytes.
const maxShort = 100

func (c *comparison) strings(keys []string, before, after string) {
	if c.isFull() {
		return
	}
	if before == after {
		c.add(keys, Difference{Kind: Changed, Note: "only the encoding differs: Latin-1 or UTF-8"})
		return
	}

	if strings.Contains(before, "\x00") && strings.Contains(after, "\x00") {
		c.add(keys, Difference{Kind: Changed, Note: "binary data", hidesContent: true})
		return
	}

	d := Difference{Kind: Changed}
	if norm.NFC.String(before) == norm.NFC.String(after) {
		d.Note = "only the normal form of Unicode differs"
	}
	if max(len(before), len(after)) <= maxShort && !strings.ContainsAny(before+after, "\n<") {
		d.Old = fmt.Sprintf("%q", before)
		d.New = fmt.Sprintf("%q", after)
	} else {
		d.Segments, d.IsShortened = worddiff.Shorten(worddiff.Compare(before, after))
	}
	if d.IsShortened {
		d.Note = fmt.Sprintf("shortened: a change gets at most %d KiB, and a text %d KiB", worddiff.MaxSegment>>10,
			worddiff.MaxShown>>10)
	}
	c.add(keys, d)
}

// files reports the other attributes of a file, such as the width of an image, only if nothing else differs.
func (c *comparison) files(keys []string, before, after *Value) {
	d := Difference{Kind: Changed, Old: before.Text, New: after.Text, hidesContent: true}
	switch {
	case before.Content != after.Content && before.Exact != after.Exact:
		d.Note = "the content has changed"
	case before.Content != after.Content:
		d.Note = "new content was stored; its bytes are not compared"
	case before.Text != after.Text:
		d.Note = "the content is the same"
		d.hidesContent = false
	default:
		c.classes(keys, before, after)
		c.mappings(keys, before, after)
		return
	}
	c.add(keys, d)
}

func (c *comparison) classes(keys []string, before, after *Value) {
	if before.Class != after.Class {
		c.add(with(keys, "(class)"), Difference{Kind: Changed, Old: before.Class, New: after.Class})
	}
}

// with returns the keys of an entry.
func with(keys []string, key string) []string {
	if key == "" {
		return keys
	}
	return append(slices.Clip(keys), key)
}

func (c *comparison) mappings(keys []string, before, after *Value) {
	implied := map[string]bool{
		layoutKey: isInBlocks(before, after),
		plainCopy: isSlate(before.Get("value")) && !isEqual(before.Get("value"), after.Get("value")),
	}
	before, after = arrangeBoth(before, after)

	unpaired := make(map[string]*Value, len(before.Entries))
	for _, e := range before.Entries {
		unpaired[e.ID] = e.Value
	}
	for _, e := range after.Entries {
		if !implied[e.ID] {
			c.values(with(keys, e.Key), unpaired[e.ID], e.Value)
		}
		delete(unpaired, e.ID)
	}
	for _, e := range before.Entries {
		if unpaired[e.ID] != nil && !implied[e.ID] {
			c.values(with(keys, e.Key), e.Value, nil)
		}
	}
}
