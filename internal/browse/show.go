package browse

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/content"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

// Object is the result of Show, History and Referrers.
type Object struct {
	Answer
	Item       Item        `json:"item"`
	Attributes []Attribute `json:"attributes,omitempty"`
	Paragraphs []string    `json:"paragraphs,omitempty"` // of a page of Volto, in the order of the page
	Revisions  []Revision  `json:"revisions,omitempty"`
	Place      *Place      `json:"place,omitempty"`
	// Way leads from the root to the object, and is empty for garbage.
	Way           []Place `json:"way_from_root,omitempty"`
	Referrers     []Place `json:"referrers,omitempty"`
	ReferrerCount int64   `json:"referrer_count,omitempty"`
	// IsLastChangeFinal reports that no further revision of a history can correct the last change of the item.
	IsLastChangeFinal bool `json:"-"`
}

// Attribute has a value for people: see content.Format.
type Attribute struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Show returns the attributes of an object.
func Show(ctx context.Context, r Request) (o Object, err error) {
	r.UsesIndex = true
	s := newSearch(r, &o.Answer)
	s.goesOn = true
	s.notesNamesakes = true
	err = s.once(ctx, func(f *timeline.File, found *graph.Found) error {
		c := o.readItem(ctx, f, found)
		if c == nil {
			return o.worst
		}
		if c.ReadEntries() || len(c.Attributes) > content.MaxEntries {
			o.problem("", fault.New(nil, "only the first %d entries are shown", content.MaxEntries).
				Remedy("ls lists all entries that are objects"))
		}
		o.problem(o.Path, c.Unread)
		w := found.View.Walk(ctx)
		for _, a := range c.Attributes[:min(len(c.Attributes), content.MaxEntries)] {
			value := content.Format(a.Value, w)
			if i := slices.IndexFunc(c.Files, func(f content.File) bool { return f.Field == a.Name }); i >= 0 {
				value = c.Files[i].String()
			}
			o.Attributes = append(o.Attributes, Attribute{a.Name, value})
		}
		for _, f := range c.Listed[:min(len(c.Listed), content.MaxEntries)] {
			o.Attributes = append(o.Attributes, Attribute{f.Field, f.String()})
		}

		if found.Path == "" && c.Class() == "ZODB.blob.Blob" {
			o.warn("--referrers finds the item that has this blob")
		}

		var err error
		o.Paragraphs, err = c.PageText()
		o.problem(o.Path, err)
		return nil
	})
	return o, err
}

func (o *Object) readItem(ctx context.Context, f *timeline.File, found *graph.Found) *content.Item {
	items := []Item{itemAt(found)}
	c := o.read(ctx, found.View, &items[0], found.IsZope, content.Thorough)
	o.warnOfOmissions(o.Name(), c)
	o.addBlobSizes(ctx, f, items)
	o.Item = items[0]
	return c
}

// warnOfUnlisted says if an item is a container of an unknown layout, and returns those notes.
func (a *Answer) warnOfUnlisted(ctx context.Context, v graph.View, path string, oid filestorage.OID,
	isZope bool) (notes []string) {
	for _, u := range v.Unlisted(ctx, oid, isZope) {
		note := u.Note(cmp.Or(path, fmt.Sprintf("oid %#x", uint64(oid))))
		a.warn("%s", note)
		notes = append(notes, note)
	}
	return notes
}

// warnOfOmissions names the attributes of an item of which not all parts were read. c may be nil.
func (a *Answer) warnOfOmissions(name string, c *content.Item) {
	if c == nil {
		return
	}
	for _, omission := range c.Omissions {
		a.warn("%s: %s", graph.Typable(name), omission)
	}
}
