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

	unsized []blob.ID // blobs that Size does not have yet
}

// Listing is the result of List and Removed.
type Listing struct {
	Items []Item `json:"items"` // List passes them on instead
	Answer
	Removed []Removal `json:"removed_items,omitempty"`
	// Since is the transaction before which no removal is known; 0: all that were asked for are.
	Since filestorage.TID `json:"known_since_tid,omitzero"`
	// Lost is set for a file that rejoin has saved, if the request has no object and no moment.
	Lost *Work `json:"lost_work,omitempty"`
}

// batchSize is how many items are in memory at once.
const batchSize = 5000

// List calls each with the members of a container, some at a time, or else with the object itself.
func List(ctx context.Context, r Request, each func(*Answer, []Item) error) (l Listing, err error) {
	r.UsesIndex = true
	err = newSearch(r, &l.Answer).once(ctx, func(f *timeline.File, found *graph.Found) error {
		var batch []Item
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
				l.read(found.View.Walk(ctx), &item, found.IsZope)
			}
			batch = append(batch, item)
		}
		if self := itemAt(found); batch == nil {
			if l.read(found.View.Walk(ctx), &self, found.IsZope); !self.IsContainer {
				batch = []Item{self}
			}
		}
		if saved := timeline.SavedAt(r.Data); saved != nil && r.Path == "" && r.OID == nil && !r.IsExact {
			r.Since = saved.Common
			l.Lost = new(workIn(ctx, f.View, r))
		}
		return cmp.Or(ctx.Err(), flush())
	})
	return l, err
}

// nameOf returns a name also for a member whose key is none.
func nameOf(m graph.Member) string { return cmp.Or(m.Name, fmt.Sprintf("oid-%x", uint64(m.OID))) }

func itemAt(found *graph.Found) Item {
	return Item{Name: found.Path[strings.LastIndex(found.Path, "/")+1:], Path: found.Path, OID: found.OID}
}

// read completes an item that has its name and its oid. It returns nil if the object cannot be read.
func (a *Answer) read(w *graph.Walk, item *Item, isZope bool) *content.Item {
	c, err := content.Read(w, item.OID, isZope)
	if item.Type = ""; err == nil {
		item.Class, item.Type, item.Title, item.IsContainer = c.Class(), c.Type(), c.Title(), c.IsContainer()
		item.LastChange, err = new(a.lastChange(w)), c.Unread
	}
	if a.problem(cmp.Or(item.Path, item.Name), err); err != nil {
		item.Problem = err.Error()
		return c
	}
	if item.Class == graph.MountPoint {
		a.warn("%s is a mount point: its objects are in another database", cmp.Or(item.Path, item.OID.String()))
	}
	if item.Size = new(int64); c.Files == nil {
		*item.Size = c.RecordSize()
	}
	for _, f := range c.Files {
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
