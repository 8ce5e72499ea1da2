package content

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/statediff"
)

// known copies a rich text or a file. isState: the value is the whole state of its record.
func (c *copier) known(x graph.Value, isState bool) (v statediff.Value, ok bool) {
	if _, isRichText := x.Item("_raw_holder"); isRichText {
		return c.richText(x), true
	}

	f, ok := c.item.fileOf(x, isState)
	if !ok || f.isText() {
		return v, false
	}
	v = c.file(f)
	for pair := range slices.Chunk(x.Items(), 2) {
		if pair[0] != any(f.Field) {
			v.Entries = append(v.Entries, c.entry(x.Part(pair[0]), x.Part(pair[1])))
		}
	}
	return v, true
}

// richText makes the text of a RichTextValue its main entry.
func (c *copier) richText(x graph.Value) statediff.Value {
	v := statediff.Value{Shape: statediff.Mapping, Entries: c.items(x, x.Items())}
	for i, e := range v.Entries {
		if e.ID == "_raw_holder" && len(e.Value.Entries) == 1 {
			v.Entries = slices.Delete(v.Entries, i, i+1)
			v.Entries = slices.Insert(v.Entries, 0, statediff.Entry{ID: e.ID, Value: e.Value.Entries[0].Value})
			break
		}
	}
	return v
}

// isText reports whether the content of a file is a string of text.
func (f File) isText() bool {
	_, isString := f.data.Size()
	return isString && strings.HasPrefix(f.MediaType, "text/")
}

// file describes a file. A blob or a chain of chunks is not read: the transaction that wrote it stands for its
// content.
func (c *copier) file(f File) statediff.Value {
	v := statediff.Value{Shape: statediff.File, Exact: fmt.Sprint(f.Size), Content: digestOf(f.data)}
	if _, isString := f.data.Size(); isString {
		v.Exact = fmt.Sprint(v.Content)
	} else if f.IsBlob() {
		v.Content = uint64(f.Blob.TID) + uint64(f.Blob.OID)
	} else if oid, ok := f.data.Strong(); ok {
		first, _ := c.item.walk.Header(oid) // a missing chunk has the tid 0, which differs too
		v.Content += uint64(first.TID)
	}

	var parts []string
	if f.Name != "" {
		parts = append(parts, strconv.Quote(short(f.Name)))
	}
	if f.MediaType != "" {
		parts = append(parts, short(f.MediaType))
	}
	if f.Size >= 0 {
		parts = append(parts, units.Bytes(f.Size))
	}
	v.Text = "file(" + strings.Join(parts, ", ") + ")"
	return v
}
