package browse

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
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

// DropPartialSize makes the size unknown if it does not have all blobs. Only List and Show look those up.
func (item *Item) DropPartialSize() {
	if item.unsized != nil {
		item.Size = nil
	}
}

// What a revision or a period has done to an item. Only a period moves or deletes one.
const (
	Created = "created"
	Changed = "changed"
	Unknown = "unknown" // a state, or the one before it, cannot be read or is not kept
	Moved   = "moved"
	Deleted = "deleted"
)

// MaxDepth is the limit of folders within folders.
const MaxDepth = 100

// ErrTooDeep is the problem of a folder past MaxDepth.
var ErrTooDeep = fault.New(nil, "folders are nested more than %d times", MaxDepth).Remedy("give a longer path")

// NameOf returns a name also for a member whose key is none.
func NameOf(m graph.Member) string { return cmp.Or(m.Name, OIDName(m.OID)) }

// OIDName is the name of an object that has none.
func OIDName(oid filestorage.OID) string { return fmt.Sprintf("oid-%x", uint64(oid)) }

// ItemAt returns the name, the path and the oid of an object.
func ItemAt(found *graph.Found) Item {
	return Item{Name: found.Path[strings.LastIndex(found.Path, "/")+1:], Path: found.Path, OID: found.OID}
}

// ReadItem completes an item that has its name and its oid. It returns nil if the object cannot be read.
func (a *Answer) ReadItem(ctx context.Context, v graph.View, item *Item, isZope bool,
	depth content.Depth) *content.Item {
	read := func(v graph.View) (*content.Item, error) { return content.Read(v.Walk(ctx), item.OID, isZope, depth) }
	c, err := read(v)
	if item.Type = ""; err == nil {
		item.Class, item.Type, item.Title, item.IsContainer = c.Class(), c.Type(), c.Title(), c.IsContainer()
		item.IsTool = c.IsTool
		item.LastChange = new(a.lastEdit(ctx, v, cmp.Or(item.Path, item.Name), c, read))
		c.ReadListed()
		for _, o := range c.Omissions {
			if o.IsDamage() {
				a.AddProblem(cmp.Or(item.Path, item.Name), o.Err)
			}
		}
		err = c.Unread
	}
	if a.AddProblem(cmp.Or(item.Path, item.Name), err); err != nil {
		item.Problem = err.Error()
		return c
	}
	if item.Class == graph.MountPoint {
		a.Warn("%s is a mount point: its objects are in another database", cmp.Or(item.Path, item.OID.String()))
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
	a.AddProblem("the sizes of blobs", err)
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

// WarnOfUnlisted says if an item is a container of an unknown layout, and returns those notes.
func (a *Answer) WarnOfUnlisted(ctx context.Context, v graph.View, path string, oid filestorage.OID,
	isZope bool) (notes []string) {
	for _, u := range v.Unlisted(ctx, oid, isZope) {
		note := u.Note(cmp.Or(path, fmt.Sprintf("oid %#x", uint64(oid))))
		a.Warn("%s", note)
		notes = append(notes, note)
	}
	return notes
}

// WarnOfOmissions names the attributes of an item of which not all parts were read. c may be nil.
func (a *Answer) WarnOfOmissions(name string, c *content.Item) {
	if c == nil {
		return
	}
	for _, omission := range c.Omissions {
		a.Warn("%s: %s", graph.Typable(name), omission)
	}
}
