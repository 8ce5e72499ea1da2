package browse

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/browse/content"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

// Item is an object as a listing shows it.
type Item struct {
	Name        string          `json:"name,omitempty"`
	Path        string          `json:"path,omitempty"`
	OID         filestorage.OID `json:"oid"`
	Class       string          `json:"class,omitempty"`
	Type        string          `json:"item_type,omitempty"`
	Title       string          `json:"title,omitempty"`
	IsContainer bool            `json:"is_container"`
	// Size is that of its files and texts, or of its record if it has none. nil: it is not known.
	Size       *int64  `json:"size_bytes,omitempty"`
	LastChange *Change `json:"changed_by,omitempty"`
	Problem    string  `json:"problem,omitempty"`
	IsTool     bool    `json:"-"` // an object of Zope that has no file and is no content of Plone

	unsized []blob.ID // blobs that Size does not have yet
}

// Listing is the result of List, Removed and Changes.
type Listing struct {
	Items []Item `json:"items"` // List passes them on instead
	Answer
	Removed []Removal `json:"removed_items,omitempty"`
	*Period           // only of Changes
	// Since is the transaction before which removals or changes may be missing; 0: all that were asked for are known.
	Since filestorage.TID `json:"known_since_tid,omitzero"`
	// Lost is set for a file that rejoin has saved, if the request has no object and no moment.
	Lost *Work `json:"lost_work,omitempty"`
}

// batchSize is how many items are in memory at once, besides as many tools.
const batchSize = 5000

// List calls each with the members of a container, some at a time, or else with the object itself.
func List(ctx context.Context, r Request, each func(*Answer, []Item) error) (l Listing, err error) {
	r.UsesIndex = true
	err = newSearch(r, &l.Answer).once(ctx, func(f *timeline.File, found *graph.Found) error {
		var batch, tools []Item
		var cut cutItems
		flush := func() error {
			l.addBlobSizes(ctx, f, batch)
			return each(&l.Answer, batch)
		}
		for m, err := range found.View.Members(ctx, found.OID, found.IsZope) {
			if l.problem(l.Name(), err); err != nil {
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
				cut.add(l.read(ctx, found.View, &item, found.IsZope, content.Brief), item)
			}
			if r.HasToolsLast && item.IsTool && len(tools) < batchSize {
				tools = append(tools, item)
			} else {
				batch = append(batch, item)
			}
		}
		batch = append(batch, tools...)
		if self := itemAt(found); batch == nil {
			if c := l.read(ctx, found.View, &self, found.IsZope, content.Brief); !self.IsContainer {
				batch = []Item{self}
				cut.add(c, self)
			}
		}
		cut.warn(&l.Answer)
		l.warnOfUnlisted(ctx, found.View, found.Path, found.OID, found.IsZope)
		if saved := timeline.SavedAt(r.Data); saved != nil && r.Path == "" && r.OID == nil && !r.IsExact {
			r.Since = saved.Common
			l.Lost = new(workIn(ctx, f.View, r))
		}
		return cmp.Or(ctx.Err(), flush())
	})
	return l, err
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
		all.names = append(all.names, graph.Typable(cmp.Or(item.Name, oidName(item.OID))))
	} else if all.count == 6 {
		all.names = append(all.names, "...")
	}
}

func (all *cutItems) warn(a *Answer) {
	if all.count > 0 {
		a.warn("not all parts of %s were read, so there may be a later change: %s", fault.Count(all.count, "item"),
			strings.Join(all.names, ", "))
	}
}

// nameOf returns a name also for a member whose key is none.
func nameOf(m graph.Member) string { return cmp.Or(m.Name, oidName(m.OID)) }

func oidName(oid filestorage.OID) string { return fmt.Sprintf("oid-%x", uint64(oid)) }

func itemAt(found *graph.Found) Item {
	return Item{Name: found.Path[strings.LastIndex(found.Path, "/")+1:], Path: found.Path, OID: found.OID}
}

// read completes an item that has its name and its oid. It returns nil if the object cannot be read.
func (a *Answer) read(ctx context.Context, v graph.View, item *Item, isZope bool, depth content.Depth) *content.Item {
	read := func(v graph.View) (*content.Item, error) { return content.Read(v.Walk(ctx), item.OID, isZope, depth) }
	c, err := read(v)
	if item.Type = ""; err == nil {
		item.Class, item.Type, item.Title, item.IsContainer = c.Class(), c.Type(), c.Title(), c.IsContainer()
		item.IsTool = c.IsTool
		item.LastChange = new(a.lastEdit(ctx, v, cmp.Or(item.Path, item.Name), c, read))
		c.ReadListed()
		for _, o := range c.Omissions {
			if o.IsDamage() {
				a.problem(cmp.Or(item.Path, item.Name), o.Err)
			}
		}
		err = c.Unread
	}
	if a.problem(cmp.Or(item.Path, item.Name), err); err != nil {
		item.Problem = err.Error()
		return c
	}
	if item.Class == graph.MountPoint {
		a.warn("%s is a mount point: its objects are in another database", cmp.Or(item.Path, item.OID.String()))
	}
	files := c.AllFiles()
	if item.Size = new(int64); len(files) == 0 {
		*item.Size = c.RecordSize()
	}
	for _, f := range files {
		if f.Size >= 0 {
			*item.Size += f.Size
		} else if f.IsBlob() {
			item.unsized = append(item.unsized, f.Blob)
		} else {
			*item.Size += c.RecordSize()
		}
	}
	return c
}

func (a *Answer) addBlobSizes(ctx context.Context, f *timeline.File, items []Item) {
	var ids []blob.ID
	for _, item := range items {
		ids = append(ids, item.unsized...)
	}
	sizes, err := f.Sizes(ctx, ids)
	a.problem("the sizes of blobs", err)
	for i := range items {
		item := &items[i]
		for range item.unsized {
			if sizes[0] < 0 || item.Size == nil {
				item.Size = nil
			} else {
				*item.Size += sizes[0]
			}
			sizes = sizes[1:]
		}
	}
}
