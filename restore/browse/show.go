package browse

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Object is the result of Show and Referrers.
type Object struct {
	Answer
	Item       Item        `json:"item"`
	Attributes []Attribute `json:"attributes,omitempty"`
	Paragraphs []string    `json:"paragraphs,omitempty"` // of a page of Volto, in the order of the page
	Place      *Place      `json:"place,omitempty"`
	// Way leads from the root to the object, and is empty for garbage.
	Way           []Place `json:"way_from_root,omitempty"`
	Referrers     []Place `json:"referrers,omitempty"`
	ReferrerCount int64   `json:"referrer_count,omitempty"`
}

// Attribute has a value for people: see content.Format.
type Attribute struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Show returns the attributes of an object.
func Show(ctx context.Context, r Request) (o Object, err error) {
	r.UsesIndex = true
	s := NewSearch(r, &o.Answer)
	s.GoesOn = true
	s.NotesNamesakes = true
	err = s.Once(ctx, func(f *timeline.File, found *graph.Found) error {
		c := o.Describe(ctx, f, found)
		if c == nil {
			return o.worst
		}
		if c.ReadEntries() || len(c.Attributes) > content.MaxEntries {
			o.AddProblem("", fault.New(nil, "only the first %d entries are shown", content.MaxEntries).
				Remedy("ls lists all entries that are objects"))
		}
		o.AddProblem(o.Path, c.Unread)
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
			o.Warn("--referrers finds the item that has this blob")
		}

		var err error
		o.Paragraphs, err = c.PageText()
		o.NotePageText(o.Path, err)
		return nil
	})
	return o, err
}

// NotePageText reports an error of content.Item.PageText. A healthy page gets only a note.
func (a *Answer) NotePageText(path string, err error) {
	if errors.Is(err, content.ErrNotJSON) {
		a.Warn("%v", err)
	} else {
		a.AddProblem(path, err)
	}
}

// Describe sets the item with the sizes of its blobs. It returns nil if the object cannot be read.
func (o *Object) Describe(ctx context.Context, f *timeline.File, found *graph.Found) *content.Item {
	items := []Item{ItemAt(found)}
	c := o.ReadItem(ctx, found.View, &items[0], found.IsZope, content.Thorough)
	o.WarnOfOmissions(o.Name(), c)
	o.addBlobSizes(ctx, f, items)
	o.Item = items[0]
	return c
}
