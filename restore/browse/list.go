package browse

import (
	"cmp"
	"context"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Listing is the result of List.
type Listing struct {
	Items []Item `json:"items"` // List passes them on instead
	Answer
}

// batchSize is how many items are in memory at once, besides as many tools.
const batchSize = 5000

// List calls each with the members of a container, some at a time, or else with the object itself.
func List(ctx context.Context, r Request, each func(*Answer, []Item) error) (l Listing, err error) {
	r.UsesIndex = true
	err = NewSearch(r, &l.Answer).Once(ctx, func(f *timeline.File, found *graph.Found) error {
		return l.Read(ctx, r, f, found, each)
	})
	return l, err
}

// Read is List for an object that a search has found.
func (l *Listing) Read(ctx context.Context, r Request, f *timeline.File, found *graph.Found,
	each func(*Answer, []Item) error) error {
	var batch, tools []Item
	var cut cutItems
	flush := func() error {
		l.addBlobSizes(ctx, f, batch)
		return each(&l.Answer, batch)
	}
	for m, err := range found.View.Members(ctx, found.OID, found.IsZope) {
		if l.AddProblem(l.Name(), err); err != nil {
			continue
		}
		if len(batch) == batchSize {
			if err := cmp.Or(ctx.Err(), flush()); err != nil {
				return err
			}
			batch = batch[:0]
		}
		item := Item{Name: m.Name, OID: m.OID, Type: "(in another database)"}
		if found.Path != "" && m.Name != "" {
			item.Path = graph.Join(found.Path, m.Name)
		}
		if m.IsValue {
			item.Type = "(plain value)"
		} else if !m.Foreign {
			cut.add(l.ReadItem(ctx, found.View, &item, found.IsZope, content.Brief), item)
		}
		if r.HasToolsLast && item.IsTool && len(tools) < batchSize {
			tools = append(tools, item)
		} else {
			batch = append(batch, item)
		}
	}
	batch = append(batch, tools...)
	if self := ItemAt(found); batch == nil {
		if c := l.ReadItem(ctx, found.View, &self, found.IsZope, content.Brief); !self.IsContainer {
			batch = []Item{self}
			cut.add(c, self)
		}
	}
	cut.warn(&l.Answer)
	l.WarnOfUnlisted(ctx, found.View, found.Path, found.OID, found.IsZope)
	return cmp.Or(ctx.Err(), flush())
}

// cutItems are the items of a listing of which not all parts were read.
type cutItems struct {
	count int
	names []string // the first ones
}

// add notes an item if it is one of those. c may be nil.
func (all *cutItems) add(c *content.Item, item Item) {
	if c == nil || c.Omissions == nil {
		return
	}
	all.count++
	if all.count <= 5 {
		all.names = append(all.names, graph.Typable(cmp.Or(item.Name, OIDName(item.OID))))
	} else if all.count == 6 {
		all.names = append(all.names, "...")
	}
}

func (all *cutItems) warn(a *Answer) {
	if all.count > 0 {
		a.Warn("not all parts of %s were read, so there may be a later change: %s", fault.Count(all.count, "item"),
			strings.Join(all.names, ", "))
	}
}
